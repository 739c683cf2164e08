"""Every command line of e2d that the manual shows is one that the program takes."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import click

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.program import program
from tests.docs.pages import DOCS, blocks, commands

IN_SHELL = re.compile(r"(?:^|[;|&] |bin/|nohup |sudo |until |-- )e2d ([^;|&<>#\n]*)")


def shown(page: str) -> Iterator[str]:
    """What follows ``e2d`` in a page's literals and blocks."""
    text = (DOCS / f"{page}.rst").read_text()
    lines = re.findall(r"``([^`]+)``", text)
    lines += [each.line for it in blocks(page, "console") for each in commands(it)]
    literal = re.findall(r"::\n\n((?: +.*\n)+)", text)
    for block in (*literal, *blocks(page, "(?:sh|bash|ini)")):
        lines += block.replace("\\\n", "").splitlines()
    for line in lines:
        yield from IN_SHELL.findall(" ".join(line.split()))


def refusal(line: str) -> str | None:
    """
    Why the program's parser refuses these arguments. Nothing is run.

    Values are not checked, since the manual has words such as ``N`` for them.
    """
    words = shlex.split(line)
    command: click.Command | None = program
    context = click.Context(program, **program.context_settings)
    try:
        while words and command is not None:
            context = click.Context(command, parent=context, **command.context_settings)
            _, words, _ = command.make_parser(context).parse_args(words)
            if words and isinstance(command, click.Group):
                _, command, words = command.resolve_command(context, words)
            elif words and not context.allow_extra_args:
                return f"too many arguments: {words}"
            else:
                break
    except click.UsageError as error:
        return error.format_message()
    return None


class CommandLineTests(SynchronousTestCase):
    """A command or an option that is renamed is missed in the manual."""

    def test_manual(self) -> None:
        """None is refused."""
        pages = [str(n.relative_to(DOCS).with_suffix("")) for n in DOCS.rglob("*.rst")]
        lines = {(page, line) for page in pages for line in shown(page)}
        self.assertIn(("disasters/quorum-lost", "recover --gone n2,n3"), lines)
        lines.remove(("internals/protocol", "gossip ring v1"))  # a derived key's label
        refused = {each: why for each in lines if (why := refusal(each[1]))}
        self.assertEqual(refused, {})

    def test_mistakes(self) -> None:
        """A wrong command, a wrong option and a word too many are noticed."""
        wrong = ["snapshot take", "recover --force", "resume now", "run --nothing"]
        self.assertEqual([each for each in wrong if refusal(each) is None], [])
