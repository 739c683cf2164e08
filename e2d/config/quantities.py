"""Parses and formats durations in Go's syntax, and sizes in bytes."""

from __future__ import annotations

import re
from decimal import Decimal

from attrs import frozen

from e2d.config.document import Node, Scalar
from e2d.config.kinds import Kind, Written, shown
from e2d.config.problems import InvalidValue, ProblemLog

DAY = 86400.0
"""The seconds in a day."""

_MAXIMUM_TEXT = 64
"""The maximum number of characters in a duration or a size."""

_NANOSECONDS = {
    "ns": 1,
    "us": 1_000,
    "\u00b5s": 1_000,
    "\u03bcs": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
    "d": 86_400_000_000_000,
}
"""The nanoseconds in each unit of time: Go's units, and days, which Go lacks."""

_PART = re.compile(
    r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(ns|us|\u00b5s|\u03bcs|ms|s|m|h|d)", re.ASCII
)
_MAXIMUM_NANOSECONDS = (1 << 63) - 1
"""The longest duration. Go's are 64 bits of nanoseconds, some 292 years."""

_BYTES = {
    "": 1,
    "B": 1,
    "k": 10**3,
    "K": 10**3,
    "kB": 10**3,
    "KB": 10**3,
    "M": 10**6,
    "MB": 10**6,
    "G": 10**9,
    "GB": 10**9,
    "T": 10**12,
    "TB": 10**12,
    "Ki": 1 << 10,
    "KiB": 1 << 10,
    "Mi": 1 << 20,
    "MiB": 1 << 20,
    "Gi": 1 << 30,
    "GiB": 1 << 30,
    "Ti": 1 << 40,
    "TiB": 1 << 40,
}
_SIZE = re.compile(r"([0-9]+|[0-9]+\.[0-9]+(?= ?[kKMGT])) ?([A-Za-z]*)", re.ASCII)


def parse_duration(text: str) -> float:
    """
    Parse a duration such as ``1h30m``, ``1.5s``, ``7d`` or ``0``.

    :return: seconds, exact to the nanosecond as far as a float is.
    :raises ValueError: the text is no duration, or is beyond Go's range.
    """
    if len(text) > _MAXIMUM_TEXT:
        raise ValueError("too long for a duration")
    sign = -1 if text.startswith("-") else 1
    rest = text[1:] if text[:1] in {"-", "+"} else text
    if rest == "0":
        return 0.0
    nanoseconds = Decimal(0)
    end = 0
    while (part := _PART.match(rest, end)) is not None:
        nanoseconds += Decimal(part[1]) * _NANOSECONDS[part[2]]
        end = part.end()
    if end == 0 or end != len(rest):
        raise ValueError("not a duration")
    if nanoseconds > _MAXIMUM_NANOSECONDS:
        raise ValueError("longer than 292 years")
    return sign * int(nanoseconds) / 1_000_000_000


def format_duration(seconds: float) -> str:
    """
    Format seconds as a duration that `parse_duration` and Go read back exactly.

    :param seconds: not negative.
    :return: hours, minutes and seconds, without the parts that are zero: ``1h30m``.
    """
    assert seconds >= 0
    # The shortest text of a float is exact enough to find the same float again.
    whole = int(Decimal(repr(float(seconds))) * 1_000_000_000)
    hours, rest = divmod(whole, _NANOSECONDS["h"])
    minutes, rest = divmod(rest, _NANOSECONDS["m"])
    parts = [f"{hours}h"] if hours else []
    if minutes:
        parts.append(f"{minutes}m")
    if rest or not parts:
        number = f"{rest // 10**9}.{rest % 10**9:09}".rstrip("0").rstrip(".")
        parts.append(f"{number}s")
    return "".join(parts)


def parse_size(text: str) -> int:
    """
    Parse a size such as ``1.5GiB``, ``500M`` or ``2147483648``.

    :return: bytes, rounded down.
    :raises ValueError: the text is no size.
    """
    found = _SIZE.fullmatch(text) if len(text) <= _MAXIMUM_TEXT else None
    if found is None or found[2] not in _BYTES:
        raise ValueError("not a size")
    return int(Decimal(found[1]) * _BYTES[found[2]])


def format_size(size: int) -> str | int:
    """
    Format a number of bytes so that `parse_size` reads it back exactly.

    :param size: bytes.
    """
    for unit in ("TiB", "GiB", "MiB", "KiB"):
        if size and size % _BYTES[unit] == 0:
            return f"{size // _BYTES[unit]}{unit}"
    return size


@frozen(kw_only=True)
class Duration(Kind[float]):
    """
    The type of a configuration value that is a duration, in Go's syntax or in days.

    :param minimum: in seconds.
    :param maximum: in seconds; a century unless there is a reason for less.
    :param zero: whether 0 is allowed below the minimum.
    """

    minimum: float = 0.0
    maximum: float = 3600.0 * 24 * 36525
    zero: bool = False
    words = "a duration such as `1h30m` or `10s`"
    unit = "duration: ns, us, ms, s, m, h, d"

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> float:
        """Parse a duration into seconds. A number without a unit is refused."""
        text = node.text if isinstance(node, Scalar) else ""
        try:
            seconds = parse_duration(text)
        except ValueError:
            hint = f"did you mean `{text}s`?" if re.fullmatch("[0-9]+", text) else ""
            raise self.refusal(node, key, hint) from None
        if self.minimum <= seconds <= self.maximum or (self.zero and seconds == 0):
            return seconds
        bounds = f"{format_duration(self.minimum)} to {format_duration(self.maximum)}"
        raise InvalidValue(f"`{key}` must be from {bounds}, not {shown(node)}")

    def closest(self, node: Node) -> float | None:
        """
        Clamp a duration to the allowed range. A negative one gives 0, which stands for
        the default.
        """
        try:
            seconds = parse_duration(node.text if isinstance(node, Scalar) else "")
        except ValueError:
            return None
        return max(self.minimum, min(seconds, self.maximum)) if seconds > 0 else 0.0

    def write(self, value: object) -> Written:
        """Write a duration in hours, minutes and seconds."""
        assert isinstance(value, float)
        return format_duration(value)

    def schema(self) -> dict[str, object]:
        """The JSON Schema of a duration: a string of numbers with units, or 0."""
        part = "(?:[0-9]+(?:\\.[0-9]*)?|\\.[0-9]+)(?:ns|us|\u00b5s|\u03bcs|ms|s|m|h|d)"
        return {
            "anyOf": [
                {"type": "string", "pattern": f"^[-+]?(?:0|(?:{part})+)$"},
                {"const": 0},
            ]
        }


@frozen(kw_only=True)
class Size(Kind[int]):
    """
    The type of a configuration value that is a size in bytes.

    :param per: what follows the size in words, as in "per second".
    """

    minimum: int = 1
    maximum: int = (1 << 63) - 1
    per: str = ""
    words = "a size such as `512MiB` or a number of bytes"

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> int:
        """Parse a size: a number of bytes, or a number with a unit."""
        text = node.text if isinstance(node, Scalar) else ""
        try:
            size = parse_size(text)
        except ValueError:
            raise self.refusal(node, key) from None
        if self.minimum <= size <= self.maximum:
            return size
        raise InvalidValue(
            f"`{key}` must be at least {format_size(self.minimum)}, not {shown(node)}"
        )

    def write(self, value: object) -> Written:
        """Write a size with the largest binary unit that divides it."""
        assert isinstance(value, int)
        return format_size(value)

    def schema(self) -> dict[str, object]:
        """The JSON Schema of a size: an integer, or a string with a unit."""
        unit = r" ?B?|(?:\.[0-9]+)? ?(?:[kKMGT]|[KMGT]i)B?"
        return {
            "anyOf": [
                {"type": "integer", "minimum": self.minimum},
                {"type": "string", "pattern": f"^[0-9]+(?:{unit})$"},
            ]
        }

    @property
    def unit(self) -> str:
        """The unit of a size setting for the manual, such as "bytes per second"."""
        return f"bytes{self.per}"
