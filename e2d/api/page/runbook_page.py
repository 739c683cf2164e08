"""Renders a page of the runbook as HTML. The status page links to it."""

from __future__ import annotations

import re

from twisted.web.template import Tag

from e2d.api.page.elements import (
    Content,
    command,
    document,
    element,
    runbook_link,
)
from e2d.api.runbook import Block, Span, blocks_of, spans_of

_COMMAND = re.compile(
    r"(e2d|etcdctl|systemctl|docker|kubectl|curl|mkdir|mv|rm|ss|set) "
)
"""Matches the beginning of a command."""


def runbook_page(source: str) -> Tag:
    """Render the source text of a page of the runbook as a whole document."""
    heading, *blocks = blocks_of(source)
    (title,) = heading.texts
    back = element("a", "Back to the status page", href="?")
    article = element(
        "section", element("h1", title), map(_block, blocks), id="runbook"
    )
    return document(title, element("header", back, id="top"), element("main", article))


def _block(block: Block) -> Tag:
    if block.kind == "literal":
        return element("pre", map(command, block.texts[0].splitlines()))
    lines = [map(_span, spans_of(text)) for text in block.texts]
    if block.kind in ("bullets", "steps"):
        items = (element("li", line) for line in lines)
        return element("ul" if block.kind == "bullets" else "ol", items)
    return element("h2" if block.kind == "heading" else "p", lines)


def _span(span: Span) -> Content:
    match span.kind:
        case "code" if _COMMAND.match(span.text):
            return command(span.text)
        case "code":
            return element("code", span.text)
        case "bold":
            return element("b", span.text)
        case "link":
            return runbook_link(span.text, span.text)
        case "plain":
            return span.text
