"""
Parses YAML into a tree with source positions, with limits on size and depth.

PyYAML composes; the tree is made from its nodes. No value is constructed by tags, so a
file can't make objects.

Note [What is bounded]
    The text may come from a template, a download or a pipe, and be anything.
    Size, depth and the number of nodes are limited while composing, before the tree
    grows; aliases and merge keys are counted at every use, so that a few lines that
    refer to each other can't expand to billions of values.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import yaml
from attrs import define, field, frozen
from yaml.composer import Composer
from yaml.parser import Parser
from yaml.reader import Reader, ReaderError
from yaml.resolver import BaseResolver
from yaml.scanner import Scanner

from e2d.config.problems import Place, ProblemLog, quoted

MAXIMUM_BYTES = 1 << 20
"""The size limit of a configuration file: 1 MiB."""

_MAXIMUM_NODES = 10_000
"""
The maximum number of YAML nodes in a configuration. Every key, value and use of an
alias counts; a long list of peers has hundreds.
"""

_MAXIMUM_DEPTH = 16
"""The deepest nesting allowed in the YAML. Real keys are at most four levels down."""

_TAG = "tag:yaml.org,2002:"
_TRUE = frozenset({"yes", "true", "on"})
_QUOTE = "put text that begins with `!` or `*` in quotes"
_KNOWN_TAGS = frozenset(
    _TAG + name for name in ("null", "bool", "int", "float", "str", "map", "seq")
)


@frozen(kw_only=True)
class Scalar:
    """
    A YAML scalar, with its position in the file.

    :param value: what the text stands for by the rules of YAML 1.1 as Go reads them.
    :param text: as it is written.
    """

    place: Place
    value: str | int | float | bool | None
    text: str

    @property
    def unquoted(self) -> str | int | float | bool | None:
        """The value that YAML would read from this scalar's text without quotes."""
        text = self.text.strip()
        return _value(
            PlainScalars().resolve(yaml.ScalarNode, text, (True, False)), text
        )

    @property
    def whole_number(self) -> int | None:
        """The scalar as an integer, even if quoted or written as ``3.0``; else None."""
        value = self.unquoted
        if isinstance(value, float) and value.is_integer():
            return int(value)
        return value if type(value) is int else None


@frozen(kw_only=True)
class ListNode:
    """A YAML list, with its position in the file."""

    place: Place
    items: tuple[Node, ...]


@frozen(kw_only=True)
class Entry:
    """One key of a YAML mapping, and its value."""

    place: Place
    key: str
    node: Node


@frozen(kw_only=True)
class MapNode:
    """A YAML mapping, with its position in the file. No key occurs twice."""

    place: Place
    entries: tuple[Entry, ...]


Node = Scalar | ListNode | MapNode


def is_null(node: Node) -> bool:
    """
    Whether a YAML node is null. A configuration key with this value counts as not
    given.
    """
    return isinstance(node, Scalar) and node.value is None


class _LimitExceeded(yaml.MarkedYAMLError):
    """The YAML has too many nodes, or is nested too deeply."""


class PlainScalars(BaseResolver):
    """Resolves the types of unquoted YAML scalars as Go's YAML reader does."""


class _Composer(Reader, Scanner, Parser, Composer, PlainScalars):
    """PyYAML's composer, with Go's rules for scalars and limits on size and depth."""

    def __init__(self, text: str) -> None:
        Reader.__init__(self, text)
        Scanner.__init__(self)
        Parser.__init__(self)
        Composer.__init__(self)
        PlainScalars.__init__(self)
        self._nodes = 0
        self._depth = 0

    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node:  # noqa: ANN401 - PyYAML's stubs differ
        """Compose a YAML node, after checking the limits on node count and depth."""
        self._nodes += 1
        self._depth += 1
        mark = self.peek_event().start_mark
        if self._nodes > _MAXIMUM_NODES:
            raise _LimitExceeded(problem="too many values", problem_mark=mark)
        if self._depth > _MAXIMUM_DEPTH:
            raise _LimitExceeded(problem="nested too deeply", problem_mark=mark)
        node = super().compose_node(parent, index)
        assert node is not None
        self._depth -= 1
        return node


def _resolve(name: str, pattern: str, first: str) -> None:
    PlainScalars.add_implicit_resolver(
        _TAG + name, re.compile(f"^(?:{pattern})$"), list(first)
    )


# As Go's YAML reader does: no base 60 and no dates.
_resolve("bool", r"yes|Yes|YES|true|True|TRUE|on|On|ON", "yYtToO")
_resolve("bool", r"no|No|NO|false|False|FALSE|off|Off|OFF", "nNfFoO")
_resolve("int", r"[-+]?(?:0[xX][0-9a-fA-F_]+|0[bB][01_]+|0[oO]?[0-7_]+)", "-+0")
_resolve("int", r"[-+]?(?:0|[1-9][0-9_]*)", "-+0123456789")
_resolve(
    "float",
    r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?"
    r"|[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)",
    "-+.0123456789",
)
_resolve("null", r"~|null|Null|NULL|", "~nN")
PlainScalars.add_implicit_resolver(_TAG + "null", re.compile("^$"), [""])
_resolve("merge", r"<<", "<")


def parse(text: str, findings: ProblemLog) -> MapNode | None:
    """
    Parse the first non-empty YAML document of a file into a tree. Any other documents
    must be valid YAML too.

    :param text: the whole file.
    :param findings: collects the errors and warnings.
    :return: None if an error leaves no tree.
    """
    if len(text.encode("utf-8", "surrogatepass")) > MAXIMUM_BYTES:
        findings.error(
            None,
            "",
            f"the file is larger than the limit of {MAXIMUM_BYTES >> 20} MiB",
        )
        return None
    try:
        found = [node for node in _documents(text) if not _empty(node)]
    except ReaderError as error:
        _report_character(text, error, findings)
        return None
    except yaml.MarkedYAMLError as error:
        _report_syntax(error, findings)
        return None
    if not found:
        findings.error(
            None,
            "",
            "the file contains no configuration",
            "for a single node with all defaults, write `kind: Configuration`",
        )
        return None
    if len(found) > 1:
        findings.warn(
            _place(found[1]),
            "",
            "this YAML document is ignored, because only the first one is read",
        )
    return _root(found[0], findings)


def _documents(text: str) -> Iterator[yaml.Node]:
    composer = _Composer(text.removeprefix("\ufeff"))
    while composer.check_node():
        node = composer.get_node()
        if node is not None:
            yield node


def _empty(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.tag == _TAG + "null"


def _root(node: yaml.Node, findings: ProblemLog) -> MapNode | None:
    try:
        tree = _Tree(findings).convert(node)
    except _LimitExceeded as error:
        _report_syntax(error, findings)
        return None
    if isinstance(tree, MapNode):
        return tree
    kind = "a list" if isinstance(tree, ListNode) else "a single value"
    findings.error(
        tree.place,
        "",
        f"a configuration is a mapping of keys to values, not {kind}",
        "write `key: value` lines",
    )
    return None


def _place(node: yaml.Node) -> Place:
    return Place(node.start_mark.line + 1, node.start_mark.column + 1)


def _report_syntax(error: yaml.MarkedYAMLError, findings: ProblemLog) -> None:
    mark = error.problem_mark or error.context_mark
    place = Place(mark.line + 1, mark.column + 1) if mark is not None else None
    problem = quoted(error.problem or error.context or "nothing is").strip("`")
    suggestion = ""
    if named := re.match("found undefined (alias|tag handle)", problem):
        problem, suggestion = named[0], _QUOTE  # its name may be a password
    elif r"'\t'" in problem:
        suggestion = "indent with spaces, not with tabs"
    elif mark is not None and _no_break_space(mark):
        suggestion = (
            "replace the no-break space in this line or the one before with a normal "
            "space"
        )
    findings.error(place, "", f"not valid YAML: {problem}", suggestion)


def _no_break_space(mark: yaml.Mark) -> bool:
    """
    Whether the marked line or the one before has a no-break space, as text copied from
    a web page may.
    """
    lines = (mark.buffer or "").split("\n")[max(0, mark.line - 1) : mark.line + 1]
    return any("\N{NO-BREAK SPACE}" in line for line in lines)


def _report_character(text: str, error: ReaderError, findings: ProblemLog) -> None:
    position = error.position + (1 if text.startswith("\ufeff") else 0)
    before = text[:position]
    place = Place(before.count("\n") + 1, position - (before.rfind("\n") + 1) + 1)
    code = f"U+{int(error.character):04X}"
    findings.error(place, "", f"not valid YAML: the character {code} is not allowed")


@define(eq=False)
class _Tree:
    """
    Builds the tree of a YAML document, expanding aliases and merge keys within limits.
    """

    _findings: ProblemLog
    _nodes: int = field(default=0, init=False)
    _depth: int = field(default=0, init=False)

    def convert(self, node: yaml.Node) -> Node:
        self._nodes += 1
        self._depth += 1
        if self._nodes > _MAXIMUM_NODES:
            raise _LimitExceeded(
                problem="aliases expand to too many values",
                problem_mark=node.start_mark,
            )
        if self._depth > _MAXIMUM_DEPTH:
            raise _LimitExceeded(
                problem="aliases nest too deeply, or refer to themselves",
                problem_mark=node.start_mark,
            )
        self._check_tag(node)
        converted = self._convert(node)
        self._depth -= 1
        return converted

    def _convert(self, node: yaml.Node) -> Node:
        if isinstance(node, yaml.MappingNode):
            return MapNode(place=_place(node), entries=self._entries(node))
        if isinstance(node, yaml.SequenceNode):
            items = tuple(self.convert(item) for item in node.value)
            return ListNode(place=_place(node), items=items)
        assert isinstance(node, yaml.ScalarNode)
        value = _value(node.tag, node.value)
        return Scalar(place=_place(node), value=value, text=node.value)

    def _check_tag(self, node: yaml.Node) -> None:
        if node.tag not in _KNOWN_TAGS and node.tag != _TAG + "merge":
            # It is not quoted: it may be a password that begins with "!".
            self._findings.error(_place(node), "", "tags are not supported", _QUOTE)

    def _entries(self, node: yaml.MappingNode) -> tuple[Entry, ...]:
        own: dict[str, Entry] = {}
        merged: dict[str, Entry] = {}
        for key, value in node.value:
            if key.tag == _TAG + "merge":
                for entry in self._merge(value):
                    merged.setdefault(entry.key, entry)
            elif not isinstance(key, yaml.ScalarNode):
                self._findings.error(_place(key), "", "a key must be a single word")
            else:
                self._add(own, key, value)
        extra = [entry for name, entry in merged.items() if name not in own]
        return (*own.values(), *extra)

    def _add(
        self, own: dict[str, Entry], key: yaml.ScalarNode, value: yaml.Node
    ) -> None:
        place = _place(key)
        entry = Entry(place=place, key=key.value, node=self.convert(value))
        first = own.setdefault(entry.key, entry)
        if first is not entry:
            self._findings.error(
                place,
                entry.key,
                f"the key {quoted(entry.key)} is given twice, "
                f"first in line {first.place.line}",
                "keep one of them",
            )

    def _merge(self, value: yaml.Node) -> Iterator[Entry]:
        sources = value.value if isinstance(value, yaml.SequenceNode) else [value]
        for source in sources:
            converted = self.convert(source)
            if isinstance(converted, MapNode):
                yield from converted.entries
            else:
                self._findings.error(converted.place, "", "`<<` merges mappings only")


def _value(tag: str, text: str) -> str | int | float | bool | None:
    match tag.removeprefix(_TAG):
        case "null":
            return None
        case "bool":
            return text.lower() in _TRUE
        case "int":
            return _integer(text)
        case "float":
            return _float(text)
        case _:
            return text


def _integer(text: str) -> int | str:
    """Parse an integer as Go does: a leading 0 means octal. Other text stays text."""
    digits = text.replace("_", "")
    if re.fullmatch(r"[-+]?0[0-7]+", digits):
        digits = digits.replace("0", "0o", 1)
    try:
        return int(digits, 0)
    except ValueError:
        return text


def _float(text: str) -> float | str:
    try:
        return float(re.sub(r"\.(?=inf|nan)", "", text.lower()))
    except ValueError:
        return text
