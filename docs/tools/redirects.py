"""
A Sphinx extension: it redirects the old URL of each page in ``moved-pages.txt``.

Bookmarks, installed alert rules and messages have the old names. The packages make
symbolic links from the same list.
"""

from __future__ import annotations

from pathlib import Path

from sphinx.application import Sphinx

MOVED_PAGES = Path(__file__).with_name("moved-pages.txt")

REDIRECT = """\
<!DOCTYPE html>
<title>Moved</title>
<script>location.replace("{url}" + location.hash)</script>
<p>This page is now at <a href="{url}">{url}</a>.</p>
"""


def write_redirects(app: Sphinx, error: Exception | None) -> None:
    """Add the redirects to a manual that was built as HTML."""
    if error is None and app.builder.name == "html":
        for old, new in map(str.split, MOVED_PAGES.read_text().splitlines()):
            text = REDIRECT.format(url="../" * old.count("/") + f"{new}.html")
            Path(app.outdir, f"{old}.html").write_text(text)


def setup(app: Sphinx) -> None:
    """Register the extension."""
    app.connect("build-finished", write_redirects)
