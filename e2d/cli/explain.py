"""``e2d explain``: prints pages of the runbook, which is installed with e2d."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from textwrap import indent

import click

from e2d.api.runbook import Block, blocks_of, read_pages, spans_of, title_of
from e2d.cli.terminal import WrongUsage, print_next
from e2d.cli.text import paragraph
from e2d.status.text import printable

_MARKS = {"code": "`{}`", "bold": "*{}*"}


def page_text(source: str) -> str:
    """Render a page of the runbook for the terminal."""
    return "\n\n".join("\n".join(_lines(block)) for block in blocks_of(source))


def _lines(block: Block) -> Iterator[str]:
    if block.kind == "heading":
        yield from block.texts
        return
    if block.kind == "literal":  # not wrapped, so that it can be pasted
        yield indent(block.texts[0], " " * 4)
        return
    for number, source in enumerate(block.texts, start=1):
        text = "".join(
            _MARKS.get(span.kind, "{}").format(span.text) for span in spans_of(source)
        )
        mark = {"bullets": "* ", "steps": f"{number}. "}.get(block.kind, "")
        yield from paragraph(f"  {mark}", text, 2 + len(mark))


SHORT_CODE = re.compile(r"(?:E2D)?[-_ ]?([HW])-?(\d\d?)")
"""The short forms in which people type codes: ``W14``, ``E2D-H3``."""


@click.command()
@click.argument("code", required=False)
def explain(*, code: str | None) -> None:
    """
    Explain a CODE from the status or the log, and say what to do.

    CODE is for example E2D-W14, or W14 for short. Without CODE, all codes are listed.
    """
    pages = read_pages()
    if code is None:
        click.echo("\n".join(f"{name}  {title_of(pages[name])}" for name in pages))
        print_next("read what to do about one of them", "e2d explain CODE")
    else:
        click.echo(page_text(pages[_find_code(code, pages)]))


def _find_code(code: str, pages: Mapping[str, str]) -> str:
    short = SHORT_CODE.fullmatch(code.strip().upper())
    wanted = code.upper() if short is None else f"E2D-{short[1]}{int(short[2]):02}"
    if wanted in pages:
        return wanted
    close = get_close_matches(wanted, pages, n=1)
    suggestion = f"did you mean {close[0]}? " if close else ""
    raise WrongUsage(
        f"there is no code {printable(code)[:40]}: {suggestion}`e2d explain` lists all"
    )
