"""The small HTML elements that all sections of the status page are made of."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from twisted.web.template import Tag

from e2d.advice import Advice, Command, spans
from e2d.advice.target import Target
from e2d.cluster.wording import duration_text
from e2d.status.text import format_time, printable
from e2d.status.verdict import Tone

type Content = Tag | str | Iterable[Content] | None

NOT_KNOWN = "not known"


_OUTLINES = {
    Tone.GOOD: "M8 .5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15z",
    Tone.CAUTION: "M8 1L15.5 14.5H.5z",
    Tone.BAD: "M5 .5h6L15.5 5v6L11 15.5H5L.5 11V5z",
    Tone.UNKNOWN: "M8 1a7 7 0 1 0 0 14a7 7 0 1 0 0-14z",
}
_MARKS = {
    Tone.GOOD: "M4.7 8.3L7 10.6l4.3-4.8",
    Tone.CAUTION: "M8 6v3.7M8 12.2v.1",
    Tone.BAD: "M5.5 5.5l5 5m0-5l-5 5",
    Tone.UNKNOWN: "M6.1 6.4a1.9 1.9 0 1 1 2.8 1.7Q8 8.6 8 9.3M8 11.7v.1",
}


def element(name: str, /, *content: Content, **attributes: str | None) -> Tag:
    """
    Make an HTML element, with unprintable characters in its text made harmless.

    All text passes through here, so no text can hide or reorder what follows it.

    :param attributes: ``aria_label`` stands for ``aria-label``, and ``class_`` for
        ``class``. An attribute whose value is None is left out.
    """
    return Tag(
        name,
        attributes={
            key.rstrip("_").replace("_", "-"): printable(value)
            for key, value in attributes.items()
            if value is not None
        },
        children=list(_flat(content)),
    )


def _flat(content: Content) -> Iterable[Tag | str]:
    if isinstance(content, str):
        yield content if content.isprintable() else printable(content)
    elif isinstance(content, Tag):
        yield content
    elif content is not None:
        for child in content:
            yield from _flat(child)


def icon(tone: Tone) -> Tag:
    """
    Render a status icon as SVG. It is decorative: the text beside it says the same.
    """
    return element(
        "svg",
        element("path", d=_OUTLINES[tone]),
        element("path", d=_MARKS[tone]),
        class_=f"icon {tone.value}",
        viewBox="0 0 16 16",
        aria_hidden="true",
    )


def state(tone: Tone, *words: Content) -> Tag:
    """Render text preceded by a status icon."""
    return element("span", icon(tone), element("span", words), class_="state")


def quiet(*words: Content) -> Tag:
    """Render text in a muted style, for details of less importance."""
    return element("span", words, class_="quiet")


def section(title: str, *content: Content, aside: Content = None) -> Tag:
    """
    Render a section of the status page, with a heading.

    :param aside: content to show beside the title.
    """
    name = title.lower().replace(" ", "-")
    head = element("header", element("h2", title, id=f"{name}-title"), aside)
    return element("section", head, content, id=name, aria_labelledby=f"{name}-title")


def facts(*rows: tuple[str, Content]) -> Tag:
    """Render labels and values as a definition list. None is shown as "not known"."""
    return element(
        "dl",
        (
            element(
                "div", element("dt", label), element("dd", value or quiet(NOT_KNOWN))
            )
            for label, value in rows
        ),
    )


def meter(*fractions: float, tone: Tone | None = None) -> Tag:
    """
    Render a progress bar. It is decorative: the text beside it says the same.

    :param fractions: the filled part of the bar, from 0 to 1. A second fraction is
        filled faintly.
    """
    widths = (f"{max(0.5, min(100, 100 * fraction)):.1f}%" for fraction in fractions)
    bars = [
        element("rect", width=width, height="100%", class_=name)
        for name, width in zip(("filled", "faint"), widths, strict=False)
    ]
    classes = "meter" if tone is None else f"meter {tone.value}"
    bars.reverse()  # the faint bar is drawn first, so that it lies underneath
    return element("svg", bars, class_=classes, aria_hidden="true")


def age_text(moment: datetime, now: datetime) -> str:
    """Format the time since a moment, such as ``5 m 10 s ago``."""
    return f"{duration_text((now - moment).total_seconds())} ago"


def ago(moment: datetime, now: datetime) -> Tag:
    """Render the time since a moment, with the exact time as a tooltip."""
    return element(
        "time",
        age_text(moment, now),
        datetime=moment.isoformat(timespec="seconds"),
        title=format_time(moment),
    )


def marked(text: str) -> Iterable[Content]:
    """
    Render text, with commands and other backquoted parts in ``<code>`` elements.

    Only a `Command` gets a button. Anybody may have chosen the rest of the text.
    """
    for piece, is_code in spans(text):
        if isinstance(piece, Command):
            yield command(Advice(piece))  # for `complete_commands`
        else:
            yield element("code", piece[1:-1]) if is_code else piece


def command(line: str) -> Tag:
    """Render a line to paste, with a button by which the page's script copies it."""
    button = element("button", type="button", title="Copy", aria_label="Copy")
    return element("span", element("code", line), button, class_="command")


def runbook_link(problem_code: str, words: str) -> Tag:
    """
    Render a link to a page of the runbook.

    It has only a query, so that a proxy need not know a second path.
    """
    return element("a", words, href=f"?runbook={problem_code}")


def document(title: str, *body: Content) -> Tag:
    """Make an HTML document, with empty elements for the style sheet and the script."""
    head = element(
        "head",
        element("meta", charset="utf-8"),
        element("meta", name="viewport", content="width=device-width, initial-scale=1"),
        element("title", title),
        element("link", rel="icon", href="data:,"),  # else browsers ask for one
        element("style", id="sheet"),
    )
    return element("html", head, element("body", body, element("script")), lang="en")


def complete_commands(tag: Tag, target: Target) -> None:
    """
    Add ``-c`` or ``--socket`` to the e2d commands quoted in an HTML tree, so that they
    reach the daemon ``target`` when they are pasted.

    Each `Advice` in the tree is replaced by its text.
    """
    for number, child in enumerate(tag.children):
        if isinstance(child, Tag):
            complete_commands(child, target)
        elif isinstance(child, Advice):
            text = target.complete(child)
            tag.children[number] = text[1:-1] if tag.tagName == "code" else text
