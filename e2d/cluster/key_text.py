"""
Keeps text from e2d's keys in etcd apart from e2d's own words. Pure.

Any client that may write below ``/`` can write those keys. So a value that is shown
either has the shape of a name or a number, or is shown as a quotation.

A quotation has no commands, so e2d's own advice cannot travel through a key. The node
that gives the advice gossips it too, and that copy is shown instead.
"""

from __future__ import annotations

import re

from e2d.advice import printable
from e2d.formats import fields as check
from e2d.model.summary import KEY_SAYS

MAX_QUOTED = 600
"""
The character limit of a quotation, and of a drill's recorded reason. Three reasons must
fit into one value in etcd; see `e2d.cluster.etcd_keys`.
"""

ADVICE_SECONDS = 20.0
"""
How long a command or an event waits for the gossiped original of an abridged text. That
takes a turn or two of the control loop on both nodes.
"""

CUT = "..."
"""Ends a text that was too long for its key."""

_WORD = r"[\w.:/@+-]{1,255}"
_COMMAND = re.compile(r"`([^`]*)`?")
_LINK = re.compile(r"https?://\S*", re.IGNORECASE)

word = check.matching(_WORD, "a name")
operator = check.matching(rf"uid \w{{1,10}}|{_WORD}", "a user")
count = check.number(2**63 - 1)


def cited(key: bytes, text: str) -> str:
    """Quote the text of an etcd key, with its source and without commands or links."""
    plain = printable(_COMMAND.sub(_without_command, text)).replace('"', "'")
    plain = _LINK.sub("[link left out]", plain)  # a chat would make it clickable
    plain = plain.encode("ascii", "backslashreplace").decode()  # no other quotes either
    return f'{KEY_SAYS.format(key.decode())}"{plain[:MAX_QUOTED]}"'


def is_abridged(text: str) -> bool:
    """Whether a key's text was cut, or has something that a quotation leaves out."""
    return text.endswith(CUT) or has_omissions(text)


def has_omissions(text: str) -> bool:
    """Whether a key's text has a command or a link, which a quotation leaves out."""
    is_name = (re.fullmatch(_WORD, code) for code in _COMMAND.findall(text))
    return not all(is_name) or _LINK.search(text) is not None


def _without_command(code: re.Match[str]) -> str:
    """Keep a name in backquotes, such as that of a setting, and nothing else."""
    return code[1] if re.fullmatch(_WORD, code[1]) else "[command left out]"
