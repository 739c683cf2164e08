"""
The reference page of the configuration keys.

``python -m docs.tools.config_reference > docs/reference/configuration.rst`` writes the
page anew.
"""

from __future__ import annotations

import sys

from e2d.config.reference import reference

if __name__ == "__main__":
    sys.stdout.write(reference())
