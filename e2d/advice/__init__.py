"""
Messages that advise commands. Pure.

Note [Advice]
-------------
The author of a message knows which command helps, and on which node. Only the output
knows how that command finds its daemon. So a command stays a value until the terminal,
the log, the page or the API completes it with `e2d.advice.target.Target`.

`Advice` is a string, so it passes through exceptions and through every field that holds
a message. ``+`` and ``str()`` keep its commands. An f-string, ``join``, ``format``
and a slice lose them: use `Advice`, `joined`, `filled` and `cut` instead.

A problem and its remedy are not a string, but the fields of an
`e2d.advice.problem.Problem`. An exception carries one as its argument, and whoever
passes the error on takes ``Problem.of(error)``, since ``str(error)`` joins the fields
for good. Only an output joins them: the terminal, the log, the page, the API, a hook,
gossip, or a string field of a public class. Code that needs a part of a message takes a
field, so any message can be reworded. It may compare two whole messages, so as not to
say the same twice. There are three exceptions:

- Where version 1.6 or a stored record has a sentence in place of a field, the decoder
  reads it once: `e2d.model.summary`, `e2d.cluster.etcd_keys` and
  `e2d.cluster.recovery.documents`.
- `e2d.advice.chart` and `e2d.snapshots.opening` look for the names of settings.
- `e2d.cluster.wording` drops the numbers from a message, to recognize a repetition.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum
from string import Formatter
from typing import Self

from attrs import frozen


class Place(Enum):
    """Where a command is to be run, unless that is one node with a known name."""

    HERE = 0
    """Marks a recommended command as meant for the daemon that recommends it."""
    ELSEWHERE = 1
    """
    Marks a recommended command as meant for the machines that the message names, such
    as every node or any machine.
    """
    AS_TYPED = 2
    """
    Marks a recommended command as meant for this machine, with the options that the
    user has typed. No ``-c`` or ``--socket`` is added.
    """


HERE = Place.HERE
ELSEWHERE = Place.ELSEWHERE


def on_nodes(names: Iterable[str]) -> Place | str:
    """
    Where to run a command that is meant for these nodes: the name of the only node, or
    else `ELSEWHERE`.
    """
    listed = list(names)
    return listed[0] if len(listed) == 1 else ELSEWHERE


def quoted(*words: str) -> str:
    """Quote words for a shell."""
    return shlex.join(words)


@frozen(init=False)
class Command:
    """
    A shell command that a message recommends, and that an operator can paste.

    :ivar where: where to run it: a constant such as ``HERE``, or the name of a node.
    :ivar selector: the ``-c FILE`` or ``--socket PATH`` by which the command finds the
        daemon. It is filled in when the message is shown.
    """

    argv: tuple[str, ...]
    where: Place | str
    selector: tuple[str, ...]

    def __init__(
        self,
        fixed: str,
        *values: str,
        where: Place | str = HERE,
        selector: tuple[str, ...] = (),
    ) -> None:
        """
        Build a shell command to recommend to an operator.

        :param fixed: the first arguments, separated by spaces.
        :param values: one further argument each, which may contain any characters.
        :param where: where to run the command: a place, or the name of a node.
        :param selector: the ``-c FILE`` or ``--socket PATH`` that selects a daemon.
        """
        self.__attrs_init__((*fixed.split(), *values), where, selector)

    def with_options(self, *options: str) -> Command:
        """This command with more of e2d's options."""
        end = self.argv.index("--") if "--" in self.argv else len(self.argv)
        if self.argv[:2] == ("e2d", "etcdctl"):
            end = 2  # all later words are for etcdctl
        argv = (*self.argv[:end], *options, *self.argv[end:])
        return Command("", *argv, where=self.where, selector=self.selector)

    @property
    def line(self) -> str:
        """The command line, quoted for a shell."""
        return quoted(*self.with_options(*self.selector).argv)

    def __str__(self) -> str:
        """The command line in backquotes, for use in a sentence."""
        return f"`{self.line}`"


class Advice(str):
    """
    A message that keeps the commands which it recommends as `Command` objects, so that
    options can be added to them later. See Note [Advice].

    :param parts: commands, and anything else as ``str()`` shows it.
    """

    parts: tuple[str | Command, ...]

    def __new__(cls, *parts: object) -> Self:
        """
        Concatenate strings and `Command` objects into one message, which remembers the
        commands.
        """
        flat = tuple(inner for part in parts for inner in parts_of(part))
        advice = super().__new__(cls, "".join(map(str, flat)))
        advice.parts = flat
        return advice

    def __str__(self) -> str:
        """
        Return this subclass of ``str`` unchanged. A plain copy, as ``str(error)`` would
        make, would lose the shell commands that are attached to the text.
        """
        return self

    def __add__(self, other: str) -> Advice:
        """
        Append a string to this message, keeping the message's recommended commands.
        """
        return Advice(self, other)

    def __radd__(self, other: str) -> Advice:
        """
        Put a string before this message, keeping the message's recommended commands.
        """
        return Advice(other, self)


def parts_of(message: object) -> tuple[str | Command, ...]:
    """
    Split a message into its plain strings and the `Command` objects that it recommends.
    """
    if isinstance(message, Command):
        return (message,)
    text = str(message)
    return text.parts if isinstance(text, Advice) else (text,)


def commands_of(message: object) -> list[Command]:
    """The commands that a message advises."""
    return [part for part in parts_of(message) if isinstance(part, Command)]


def joined(separator: str, messages: Iterable[object]) -> Advice:
    """Join messages as ``str.join`` does, keeping the commands that they contain."""
    parts = [part for message in messages for part in (separator, message)]
    return Advice(*parts[1:])


def filled(template: str, values: Mapping[str, object]) -> Advice:
    """Put values in place of the ``{names}`` in the texts of a message."""
    parts: list[object] = []
    for part in parts_of(template):
        if isinstance(part, Command):
            parts.append(part)
            continue
        for text, name, _spec, _conversion in Formatter().parse(part):
            parts += [text, "" if name is None else values[name]]
    return Advice(*parts)


def cut(message: str, limit: int) -> str:
    """
    Shorten a message to at most ``limit`` characters.

    A command that does not fit is left out entirely.
    """
    if len(message) <= limit:
        return message
    kept: list[str | Command] = []
    for part in parts_of(message):
        length = len(str(part))
        if length > limit:
            kept.append("" if isinstance(part, Command) else part[:limit])
            break
        kept.append(part)
        limit -= length
    return Advice(*kept)


def capitalized(message: str) -> str:
    """Begin a message with a capital letter. It must not begin with a name."""
    first, *rest = parts_of(message)
    return Advice(str(first)[:1].upper() + str(first)[1:], *rest)


def with_period(message: str) -> str:
    """End a message with a period, unless it has one."""
    return message if message.endswith(".") else message + "."


def converted(message: str, convert: Callable[[str], str]) -> str:
    """
    Apply ``convert`` to the prose of a message, and to each word of the commands that
    it recommends.
    """
    if not isinstance(message, Advice):
        return convert(message)

    def converted_part(part: str | Command) -> str | Command:
        if isinstance(part, str):
            return convert(part)
        selector = tuple(map(convert, part.selector))
        return Command(
            "", *map(convert, part.argv), where=part.where, selector=selector
        )

    return Advice(*map(converted_part, message.parts))


def printable(text: object) -> str:
    """
    Replace characters that could control a terminal, or reorder a line.

    Use this for all text that other nodes or etcd may have chosen.

    :param text: any value from JSON.
    """
    return converted(str(text), _printable)


def _printable(text: str) -> str:
    return "".join(char if char.isprintable() else "?" for char in text)


_CODE = re.compile(r"((?<!\w)`[^`\s][^`\n]*`)")


def spans(message: str) -> Iterator[tuple[str | Command, bool]]:
    """
    Split a message for its layout, and say of each piece whether it is code.

    Code is a command, or text between backquotes, such as the name of a key.
    """
    for part in parts_of(message):
        if isinstance(part, Command):
            yield part, True
        else:
            for number, text in enumerate(_CODE.split(part)):
                yield text, number % 2 == 1
