"""The ``gossip`` section of the configuration, and the parsing of gossip keys."""

from __future__ import annotations

import re
from base64 import b64decode
from binascii import Error as Base64Error
from enum import Enum

from attrs import frozen

from e2d.config.keys import Shared, key
from e2d.config.kinds import PATH, Boolean, Choice, ListOf, SecretText, Text
from e2d.config.quantities import DAY, Duration
from e2d.config.secret import Secret

MAXIMUM_KEYS = 16
"""The most gossip keys. A packet is tried with each key; a rotation needs two."""

_KEY_BYTES = (16, 24, 32)
_HEX = re.compile(r"(?:[0-9a-fA-F]{2})*")


class GossipProfile(Enum):
    """Which of memberlist's sets of timings gossip uses."""

    LAN = "lan"
    WAN = "wan"
    LOCAL = "local"


class GossipCompatibility(Enum):
    """The version of Go e2d that shares the gossip ring: 1.0 or 0.4."""

    ORIGINAL = "original"
    ORIGINAL_0_4 = "original-0.4"


def parse_ring_key(text: str) -> bytes:
    """
    Parse a gossip encryption key, in base64 or hexadecimal.

    Text of hexadecimal digits alone, with the length of a key, is hexadecimal: no
    random key looks so in base64.

    :raises ValueError: the text is no key; says why, without the text.
    """
    digits = re.sub(r"\s", "", text)
    if _HEX.fullmatch(digits) and len(digits) // 2 in _KEY_BYTES:
        return bytes.fromhex(digits)
    try:
        key = b64decode(digits, validate=True)
    except (Base64Error, ValueError):
        raise ValueError("must be base64 or hexadecimal") from None
    if len(key) not in _KEY_BYTES:
        raise ValueError(f"must be 16, 24 or 32 bytes, not {len(key)}")
    return key


def parse_ring_keys(text: str) -> tuple[bytes, ...]:
    """
    Parse a file of gossip encryption keys, one per line. Empty lines and ``#`` comments
    are skipped.

    :raises ValueError: says which line is wrong and why, without a key.
    """
    keys: list[bytes] = []
    for number, line in enumerate(text.splitlines(), start=1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        try:
            key = parse_ring_key(line)
        except ValueError as error:
            raise ValueError(f"line {number}: a key {error}") from None
        if key in keys:
            raise ValueError(f"line {number}: the key occurs twice")
        keys.append(key)
    if not keys:
        raise ValueError("the file has no key")
    if len(keys) > MAXIMUM_KEYS:
        raise ValueError(f"the file has more than {MAXIMUM_KEYS} keys")
    return tuple(keys)


def _ring_key_problem(text: str) -> str:
    try:
        parse_ring_key(text)
    except ValueError as error:
        return str(error)
    return ""


@frozen(kw_only=True)
class Gossip:
    """
    The settings of the gossip ring.

    :param enabled: whether this node gossips at all. A single node does not, unless it
        has seeds, discovery, a ``gossipAddr`` of its own or ``gossip.compat``.
    """

    enabled: bool

    profile: GossipProfile = key(
        "gossip.profile",
        Choice(choices=GossipProfile),
        default=GossipProfile.LAN,
        shared=Shared.YES,
        about="Which of memberlist's sets of timings is used.",
    )
    keys: tuple[Secret, ...] = key(
        "gossip.keys",
        ListOf(
            item=SecretText(
                words="a base64 or hexadecimal key", check=_ring_key_problem
            ),
            what="base64 or hexadecimal keys",
            single=True,
        ),
        default=(),
        default_words="derived from the CA's key; with `gossip.compat`, Go e2d's key",
        about="Keys of 16, 24 or 32 bytes in base64 or hexadecimal, 16 at most. The "
        "first encrypts, and all decrypt.",
    )
    keys_file: str | None = key(
        "gossip.keysFile",
        PATH,
        default=None,
        about="A file of such keys, one in each line, instead of `gossip.keys`. Empty "
        "lines, and lines that begin with `#`, are ignored.",
    )
    label: str | None = key(
        "gossip.label",
        Text(words="1 to 255 bytes of text", pattern=r"[!-~]{1,255}"),
        default=None,
        default_words="`cluster.name`; none with `gossip.compat`",
        about="The label of the gossip ring. Rings of different labels never merge.",
    )
    key_grace: float = key(
        "gossip.keyGrace",
        Duration(),
        default=7 * DAY,
        shared=Shared.YES,
        about="How long a replaced key is still accepted; 0 after a compromise.",
    )
    insecure: bool = key(
        "gossip.insecure",
        Boolean(),
        default=False,
        about="Allows unencrypted gossip if TLS is on but there is no key for gossip.",
    )
    compat: GossipCompatibility | None = key(
        "gossip.compat",
        Choice(choices=GossipCompatibility),
        default=None,
        about="Shares the gossip ring with Go e2d during a migration: `original` for"
        " its version 1.0, `original-0.4` for 0.4. Without `gossip.keys`, the key is"
        " derived from the CA's key as Go e2d does it. Without a CA's key, 1.0 uses a"
        " key of zeros, which is not secret, and 0.4 does not encrypt.",
    )
