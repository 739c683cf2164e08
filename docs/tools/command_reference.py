"""A Sphinx extension: it appends the help of every command to ``commands.rst``."""

from __future__ import annotations

from collections.abc import Iterator
from textwrap import indent

import click
from sphinx.application import Sphinx

from e2d.cli.program import program


def sections(context: click.Context) -> Iterator[str]:
    """Write a section for a command, and one for each command below it."""
    command, title = context.command, context.command_path
    underline = ("-" if title.count(" ") < 2 else "~") * len(title)  # noqa: PLR2004
    text = indent(command.get_help(context), "   ")
    yield f"\n{title}\n{underline}\n\n.. code-block:: text\n\n{text}\n"
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            if inner is not None and not inner.hidden:
                yield from sections(click.Context(inner, context, name))


def append_commands(_app: Sphinx, page: str, source: list[str]) -> None:
    """Complete the page when Sphinx has read its source."""
    if page == "reference/commands":
        settings = {**program.context_settings, "terminal_width": 78}
        root = click.Context(program, info_name="e2d", **settings)
        source[0] += "".join(sections(root))


def setup(app: Sphinx) -> None:
    """Register the extension. The page is outdated at each build, as help may be."""
    app.connect("source-read", append_commands)
    app.connect("env-get-outdated", lambda *_: ["reference/commands"])
