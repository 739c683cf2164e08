"""Sphinx's settings: no theme and no extension that would have to be installed."""

import sys
from pathlib import Path

from e2d import __version__

sys.path.append(str(Path(__file__).parent / "tools"))
extensions = ["command_reference"]

project = "e2d"
author = "The e2d maintainers"
project_copyright = "The e2d maintainers"
version = release = __version__

html_theme = "alabaster"
html_theme_options = {
    "description": "deploys etcd and keeps it alive",
    "body_max_width": "none",
}
html_static_path = ["tools/static"]
exclude_patterns = ["_build"]
nitpicky = True
