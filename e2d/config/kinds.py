"""
The types of values in the configuration file: how each is read, written and described.

`Kind.read` reports a value that does not fit and returns None.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from enum import Enum

from attrs import frozen

from e2d.advice.masking import MASK
from e2d.config.document import ListNode, MapNode, Node, Scalar
from e2d.config.problems import (
    InvalidValue,
    ProblemLog,
    nearest,
    quoted,
    suggestion_for,
)
from e2d.config.secret import Secret

Written = str | int | bool | Secret | list["Written"] | dict[str, "Written"]
"""A configuration value in the form in which it is written to a file."""


class Kind[T](ABC):
    """A type of configuration value, which parses, writes and describes its values."""

    def read(self, node: Node, key: str, findings: ProblemLog) -> T | None:
        """
        Convert a YAML node to a configuration value of this type, or report why the
        node is invalid.

        :param key: the path of the key, for messages.
        :return: None after an error.
        """
        try:
            return self.parse(node, key, findings)
        except InvalidValue as refusal:
            findings.error(node.place, key, *refusal.args)
            return None

    @abstractmethod
    def parse(self, node: Node, key: str, findings: ProblemLog, /) -> T | None:
        """
        Convert a YAML node to a configuration value; None after an error was added to
        ``findings``.

        Unlike `read`, this may also report an invalid node by raising `InvalidValue`.
        """

    def closest(self, node: Node) -> T | None:  # noqa: ARG002 - for subclasses
        """
        The valid configuration value that is closest to an invalid one. This is for
        files written for Go e2d, which validated little.

        :param node: the YAML value that `read` refused.
        :return: the value to use, where 0 stands for the setting's default; None if
            there is no substitute.
        """
        return None

    def write(self, value: object) -> Written:
        """
        Convert a configuration value to its form in a file: a plain value as it is,
        others as text.

        :param value: what `read` returned.
        """
        return value if isinstance(value, bool | int | Secret) else str(value)

    @abstractmethod
    def schema(self) -> dict[str, object]:
        """The JSON Schema of this type of configuration value."""

    @property
    @abstractmethod
    def words(self) -> str:
        """A description of the valid values, to follow "must be" in a message."""

    @property
    def unit(self) -> str:
        """
        The unit of this type of configuration value, for the manual; "" if there is
        none.
        """
        return ""

    def refusal(self, node: Node, key: str, hint: str = "") -> InvalidValue:
        """
        The error for a YAML node that is not a valid configuration value of this type.
        """
        found = shape_of(node) if self.is_secret else shown(node)
        return InvalidValue(f"`{key}` must be {self.words}, not {found}", hint)

    @property
    def is_secret(self) -> bool:
        """Whether a value may be secret, so that no message quotes it."""
        return False


def shown(node: Node) -> str:
    """Describe a YAML node for an error message."""
    return quoted(node.text) if isinstance(node, Scalar) else shape_of(node)


def shape_of(node: Node) -> str:
    """Describe a YAML node without its content, which may be secret."""
    match node:
        case MapNode():
            return "a mapping"
        case ListNode():
            return "a list"
        case Scalar():
            return "a single value"


def placeholder_refusal(key: str) -> InvalidValue:
    """The error for a masked secret that was copied from ``e2d config show``."""
    return InvalidValue(
        f"`{key}` has `{MASK}`, the placeholder that `e2d config show` prints for a"
        " secret",
        "write the secret itself",
    )


_MAXIMUM_TEXT = 4096
"""The character limit of a text value: more than any path, name or URL has."""


@frozen(kw_only=True)
class Text(Kind[str]):
    """
    The type of a configuration value that is text, taken as it is written.

    :param words: what the text is, with an article: ``a path``.
    :param pattern: a regular expression that the whole text matches.
    """

    words: str = "text"
    pattern: str | None = None

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> str:
        """Parse text. Numbers and booleans are refused: YAML reads ``010`` as 8."""
        if isinstance(node, MapNode) and self.pattern and len(node.entries) == 1:
            name, rest = node.entries[0].key, node.entries[0].node
            if isinstance(rest, Scalar) and self._fits(f"{name} {rest.text}"):
                raise self.refusal(node, key, "leave out the colon")
        if not isinstance(node, Scalar):
            raise self.refusal(node, key)
        if not isinstance(node.value, str):
            raise self.refusal(node, key, f'to make it text, quote it: "{node.text}"')
        if not self._fits(node.value):
            raise self.refusal(node, key)
        return node.value

    def _fits(self, text: str) -> bool:
        if len(text) > _MAXIMUM_TEXT or not text or not text.isprintable():
            return False
        return self.pattern is None or re.fullmatch(self.pattern, text) is not None

    def schema(self) -> dict[str, object]:
        """
        The JSON Schema of a text setting: a string, with the setting's pattern if there
        is one.
        """
        schema: dict[str, object] = {"type": "string"}
        if self.pattern is not None:
            schema["pattern"] = f"^(?:{self.pattern})$"
        return schema


PATH = Text(words="a path")


@frozen(kw_only=True)
class SecretText(Kind[Secret]):
    """
    The type of a configuration value that is secret, so that no message shows it.

    :param check: says why a text is refused; "" for one that fits.
    """

    words: str = "a secret"
    check: Callable[[str], str] = lambda _text: ""
    is_secret = True

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> Secret:
        """
        Parse a secret. ``***`` is refused: ``e2d config show`` prints it in place of a
        secret.
        """
        if not isinstance(node, Scalar) or not isinstance(node.value, str):
            raise InvalidValue(f"`{key}` must be {self.words}, written in quotes")
        if node.value == MASK:
            raise placeholder_refusal(key)
        if reason := self.check(node.value):
            raise InvalidValue(f"`{key}` {reason}")
        return Secret(node.value)

    def schema(self) -> dict[str, object]:
        """The JSON Schema of a secret: a string that editors should not show."""
        return {"type": "string", "writeOnly": True}


class Boolean(Kind[bool]):
    """
    The type of a configuration value that is ``true`` or ``false``, in any of YAML's
    spellings.
    """

    _LETTERS = ("y", "Y", "n", "N")
    words = "`true` or `false`"

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> bool:
        """
        Parse a boolean: one of YAML's words, or ``y`` or ``n``, which some readers of
        YAML accept.

        Quotes around it are ignored: no such key takes text.
        """
        if isinstance(node, Scalar):
            value = node.unquoted
            if isinstance(value, bool):
                return value
            if value in self._LETTERS:
                return value in {"y", "Y"}
        raise self.refusal(node, key)

    def schema(self) -> dict[str, object]:
        """The JSON Schema of a boolean, which may also be a word such as ``yes``."""
        words = "true|True|TRUE|false|False|FALSE|yes|Yes|YES|no|No|NO|on|On|ON"
        pattern = f"^(?:{words}|off|Off|OFF|[yYnN])$"
        return {"anyOf": [{"type": "boolean"}, {"type": "string", "pattern": pattern}]}


@frozen(kw_only=True)
class Integer(Kind[int]):
    """
    The type of a configuration value that is an integer in a range.

    :param counted: what it counts, in the plural.
    """

    minimum: int
    maximum: int
    counted: str
    odd: bool = False

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> int:
        """
        Parse an integer setting, and check its range. A number in quotes is accepted
        too.
        """
        number = node.whole_number if isinstance(node, Scalar) else None
        if (
            number is None
            or not self.minimum <= number <= self.maximum
            or (self.odd and number % 2 == 0)
        ):
            raise self.refusal(node, key)
        return number

    def schema(self) -> dict[str, object]:
        """
        The JSON Schema of an integer setting. The range of a number in quotes is not
        checked.
        """
        quoted = {"type": "string", "pattern": "^[0-9]+$"}
        if self.odd:
            odd = {"enum": list(range(self.minimum | 1, self.maximum + 1, 2))}
            return {"anyOf": [odd, quoted]}
        bounds = {"minimum": self.minimum, "maximum": self.maximum}
        return {"anyOf": [{"type": "integer", **bounds}, quoted]}

    @property
    def words(self) -> str:
        """A description of the allowed range of numbers, for messages."""
        number = "an odd number" if self.odd else "a number"
        return f"{number} from {self.minimum} to {self.maximum}"

    @property
    def unit(self) -> str:
        """What an integer setting counts, such as "members", for the manual."""
        return self.counted


@frozen(kw_only=True)
class Choice[E: Enum](Kind[E]):
    """
    The type of a configuration value that is one of the values of an enum.

    :param booleans: the choices that ``true`` and ``false`` stand for.
    :param others: the choice for any unknown word in a file written for Go e2d.
    """

    choices: type[E]
    booleans: Mapping[bool, E] = {}
    others: E | None = None

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> E:
        """Parse a word as a member of the enum. Case matters."""
        if not isinstance(node, Scalar):
            raise self.refusal(node, key)
        value = node.unquoted
        if isinstance(value, bool) and value in self.booleans:
            return self.booleans[value]
        known = [str(member.value) for member in self.choices]
        if node.text not in known:
            raise self.refusal(node, key, suggestion_for(node.text, known))
        return self.choices(node.text)

    def closest(self, node: Node) -> E | None:
        """
        The enum member that a misspelt word in the configuration resembles, or else the
        setting's fallback choice. None if the setting has no fallback.
        """
        text = node.value if isinstance(node, Scalar) else None
        if self.others is None or not isinstance(text, str):
            return None
        meant = nearest(text, [str(member.value) for member in self.choices])
        return self.others if meant is None else self.choices(meant)

    def write(self, value: object) -> Written:
        """Write a member of the enum as its value."""
        assert isinstance(value, Enum)
        return str(value.value)

    def schema(self) -> dict[str, object]:
        """
        The JSON Schema of an enum setting: its choices, and any booleans (quoted or
        not) that stand for a choice.
        """
        known: list[object] = [member.value for member in self.choices]
        words = [str(boolean).lower() for boolean in self.booleans]
        return {"enum": [*known, *self.booleans, *words]}

    @property
    def words(self) -> str:
        """The list of the allowed choices, for messages."""
        return _any_of(str(member.value) for member in self.choices)


class Level(Kind[str]):
    """The type of a configuration value that is a log level of etcd's logger, zap."""

    _LEVELS = ("debug", "info", "warn", "error", "dpanic", "panic", "fatal")

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> str:
        """Parse a log level in any case, and return it in lower case."""
        text = node.text if isinstance(node, Scalar) else ""
        if text.lower() in self._LEVELS:
            return text.lower()
        raise self.refusal(node, key, suggestion_for(text, self._LEVELS))

    def schema(self) -> dict[str, object]:
        """The JSON Schema of the log levels: lower case, upper case or capitalized."""
        usual = (str.lower, str.upper, str.capitalize)
        return {"enum": [case(level) for case in usual for level in self._LEVELS]}

    @property
    def words(self) -> str:
        """The list of the allowed log levels, for messages."""
        return _any_of(self._LEVELS)


def _any_of(names: Iterable[str]) -> str:
    return "one of " + ", ".join(f"`{name}`" for name in names)


_MAXIMUM_ITEMS = 1000
"""The maximum number of items in a list. No cluster has more peers, names or tags."""


@frozen(kw_only=True)
class ListOf[T](Kind[tuple[T, ...]]):
    """
    The type of a configuration value that is a list of items of one type.

    :param what: the items, in the plural.
    :param single: whether a value alone may stand for a list of one.
    """

    item: Kind[T]
    what: str
    single: bool = False
    maximum: int = _MAXIMUM_ITEMS

    def parse(self, node: Node, key: str, findings: ProblemLog) -> tuple[T, ...] | None:
        """Parse a list, and report each invalid item."""
        if self.single and isinstance(node, Scalar):
            node = ListNode(place=node.place, items=(node,))
        if not isinstance(node, ListNode):
            raise self.refusal(node, key, "write `- ` before each")
        if len(node.items) > self.maximum:
            raise InvalidValue(f"`{key}` has more than {self.maximum} items")
        parsed = [self.item.read(item, key, findings) for item in node.items]
        valid = tuple(item for item in parsed if item is not None)
        return valid if len(valid) == len(parsed) else None

    def write(self, value: object) -> Written:
        """Write a tuple of values as a list."""
        assert isinstance(value, tuple)
        return [self.item.write(item) for item in value]

    def schema(self) -> dict[str, object]:
        """The JSON Schema of the list: an array, or one item where that is allowed."""
        array = {
            "type": "array",
            "items": self.item.schema(),
            "maxItems": self.maximum,
        }
        return {"anyOf": [array, self.item.schema()]} if self.single else dict(array)

    @property
    def words(self) -> str:
        """A description of the list for messages, such as "a list of paths"."""
        return f"a list of {self.what}"

    @property
    def is_secret(self) -> bool:
        """Whether the items may be secret."""
        return self.item.is_secret


@frozen(kw_only=True)
class _Word(Text):
    """A word of a command line."""

    is_secret = True

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> str:
        text = node.value if isinstance(node, Scalar) else None
        if not isinstance(text, str) or not self._fits(text):
            raise InvalidValue(
                f"each word of `{key}` must be a line of text", "quote it"
            )
        if text == MASK:
            raise placeholder_refusal(key)
        return text


@frozen(kw_only=True)
class CommandLine(ListOf[str]):
    """The type of a configuration value that is a program with secret arguments."""

    item: Kind[str] = _Word(words="a word")
    what: str = "words"

    def write(self, value: object) -> Written:
        """Write the words as secrets, except a first one that is plainly a path."""
        assert isinstance(value, tuple)
        return [
            word if place == 0 and re.fullmatch(r"[\w./+-]+", word) else Secret(word)
            for place, word in enumerate(value)
        ]


@frozen(kw_only=True)
class StringMap(Kind[tuple[tuple[str, str], ...]]):
    """
    The type of a configuration value that maps strings to strings.

    :param check: says why a name is refused; "" for one that fits.
    :param is_secret: whether the values are written as secrets.
    """

    what: str
    is_secret: bool = False
    check: Callable[[str], str] = lambda _name: ""

    def parse(
        self, node: Node, key: str, findings: ProblemLog
    ) -> tuple[tuple[str, str], ...] | None:
        """Parse a mapping into pairs, sorted by key. Numeric values must be quoted."""
        if not isinstance(node, MapNode):
            raise self.refusal(node, key, "write `name: value` lines below it")
        pairs = []
        for entry in node.entries:
            path = f"{key}.{entry.key}"
            if reason := self.check(entry.key):
                findings.error(entry.place, path, f"{quoted(path)} {reason}")
            value = _text_of(entry.node, path, findings)
            if value is not None:
                pairs.append((entry.key, value))
        return tuple(sorted(pairs)) if len(pairs) == len(node.entries) else None

    def write(self, value: object) -> Written:
        """Write pairs of names and values as a mapping."""
        assert isinstance(value, tuple)
        return {name: Secret(text) if self.is_secret else text for name, text in value}

    def schema(self) -> dict[str, object]:
        """The JSON Schema of the mapping: an object of strings."""
        return {"type": "object", "additionalProperties": {"type": ["string", "null"]}}

    @property
    def words(self) -> str:
        """A description for messages, such as "a mapping of tags to values"."""
        return f"a mapping of {self.what}"


def _text_of(node: Node, path: str, findings: ProblemLog) -> str | None:
    if isinstance(node, Scalar) and node.value == MASK:
        findings.error(node.place, path, *placeholder_refusal(path).args)
        return None
    if isinstance(node, Scalar) and isinstance(node.value, str | None):
        return node.value or ""
    hint = "to make it text, quote it" if isinstance(node, Scalar) else ""
    findings.error(node.place, path, f"{quoted(path)} must be text", hint)
    return None
