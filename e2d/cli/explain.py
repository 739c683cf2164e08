"""``e2d explain``: prints pages of the runbook, which is installed with e2d."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from importlib.resources import files

import click

from e2d.cli.terminal import WrongUsage
from e2d.cli.text import paragraph, printable

LIST_ITEM = re.compile(r"(\*|#\.) +(.*)", re.DOTALL)
HEADING = re.compile(r"(.*)\n(?:=+|-+)")
MARKUP = re.compile(r"``(?P<code>[^`]+)``|:doc:`(?P<page>[^`]+)`|\*\*(?P<bold>.+?)\*\*")


def read_pages() -> Mapping[str, str]:
    """Read the source of all pages, by their codes in order."""
    folder = files("e2d") / "runbook"
    pages = [each for each in folder.iterdir() if each.name.startswith("E2D-")]
    return {
        page.name.removesuffix(".rst"): page.read_text(encoding="utf-8")
        for page in sorted(pages, key=lambda page: page.name)
    }


def title_of(source: str) -> str:
    """The title of a page without its code."""
    return source.partition("\n")[0].partition(": ")[2]


def page_text(source: str) -> str:
    """
    Render a page for the terminal.

    :param source: reStructuredText with nothing but headings, paragraphs and lists.
    """
    return "\n\n".join(
        _block_text(each) for each in re.split(r"\n\s*\n", source.strip())
    )


def _block_text(source: str) -> str:
    heading = HEADING.fullmatch(source)
    if heading is not None:
        return _without_markup(heading[1])
    return "\n".join(_paragraph_lines(source))


def _paragraph_lines(source: str) -> Iterator[str]:
    """Render a paragraph, or the items of a list."""
    for number, part in enumerate(re.split(r"\n(?=(?:\*|#\.) )", source), start=1):
        item = LIST_ITEM.fullmatch(part)
        if item is None:
            mark, text = "", part
        else:
            mark, text = "*" if item[1] == "*" else f"{number}.", item[2]
        indent = 2 + (len(mark) + 1 if mark else 0)
        yield from paragraph(
            f"  {mark}", _without_markup(" ".join(text.split())), indent
        )


def _without_markup(text: str) -> str:
    return MARKUP.sub(_replace_markup, text)


def _replace_markup(match: re.Match[str]) -> str:
    if match["code"] is not None:
        return f"`{match['code']}`"
    page = match["page"]
    if page is None or page.startswith("E2D-"):
        return page or match["bold"]
    begins_sentence = match.string[: match.start()][-2:] in ("", ". ")
    return f"{'The' if begins_sentence else 'the'} manual's page {page.lstrip('./')}"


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
        click.echo("\n".join(f"{each}  {title_of(pages[each])}" for each in pages))
    else:
        click.echo(page_text(pages[_find_code(code, pages)]))


def _find_code(code: str, pages: Mapping[str, str]) -> str:
    short = SHORT_CODE.fullmatch(code.strip().upper())
    wanted = code.upper() if short is None else f"E2D-{short[1]}{int(short[2]):02}"
    if wanted in pages:
        return wanted
    close = get_close_matches(wanted, pages, n=1)
    meant = f"did you mean {close[0]}? " if close else ""
    raise WrongUsage(
        f"there is no code {printable(code)[:40]}: {meant}e2d explain lists all"
    )
