"""
Encodes and decodes structures in MessagePack, as Go's codecs write and read them.

A structure is a map from field names to values, or an array of the values in the order
of their declaration. We write the old MessagePack specification, which has one type for
strings and bytes alike. We read whatever Go's codecs accept; a field that is absent or
nil has the zero value of its type.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

import msgpack

from e2d.swim.errors import Fault, WireError
from e2d.swim.messages import PeerAddress, Versions

type Fields = Mapping[bytes, object]
"""The fields of a MessagePack structure by name, not validated yet."""

# No structure of the protocol has more than eight fields, and no real peer writes bytes
# as an array of numbers. Small limits prevent thousands of hostile keys with the same
# hash, and nested arrays that are allocated at the lengths that they declare.
_MAX_MAP_LENGTH = 64
_MAX_ARRAY_LENGTH = 1024

UINT8 = 0xFF
UINT16 = 0xFFFF
UINT32 = 0xFFFFFFFF

_IP_BYTES = (4, 16)
_VERSION_COUNT = 6


def pack_fields(fields: Fields) -> bytes:
    """
    Encode a structure in MessagePack as Go does.

    :param fields: sorted by name.
    """
    packed: bytes = msgpack.packb(fields, use_bin_type=False)
    return packed


def read_fields(packed: bytes, names: Sequence[bytes]) -> Fields:
    """
    Decode a MessagePack structure into its fields; bytes after it are ignored.

    :param names: the names of its fields, in the order of their declaration in Go.
    :raises WireError: it is not a structure, or it is cut off.
    """
    try:
        value = msgpack.unpackb(
            packed,
            raw=True,
            strict_map_key=False,
            max_map_len=_MAX_MAP_LENGTH,
            max_array_len=_MAX_ARRAY_LENGTH,
        )
    except msgpack.ExtraData as error:
        value = error.unpacked
    except (ValueError, TypeError, RecursionError, msgpack.UnpackException):
        # TypeError: a map's key cannot be one, such as an array.
        raise WireError(
            Fault.MALFORMED, "the message is not valid MessagePack"
        ) from None
    if isinstance(value, dict):
        return value
    if isinstance(value, list):
        return dict(zip(names, value, strict=False))
    if value is None:
        return {}
    raise WireError(
        Fault.MALFORMED, "the message is MessagePack, but not a map or an array"
    )


def read_number(fields: Fields, name: bytes, maximum: int) -> int:
    """
    Read a field that holds an unsigned number of any width; 0 if it is absent.

    :raises WireError: it is not a number from 0 to ``maximum``.
    """
    value = fields.get(name)
    if type(value) is int and 0 <= value <= maximum:
        return value
    if value is None:
        return 0
    raise _field_error(name)


def read_bytes(fields: Fields, name: bytes) -> bytes:
    """
    Read a field that holds bytes, as any type of string or as an array of numbers.

    :raises WireError: it is something else.
    """
    value = fields.get(name)
    if type(value) is bytes:
        return value
    if value is None:
        return b""
    if isinstance(value, list) and all(
        type(byte) is int and 0 <= byte <= UINT8 for byte in value
    ):
        return bytes(value)
    raise _field_error(name)


def read_flag(fields: Fields, name: bytes) -> bool:
    """
    Read a boolean field; False if it is absent.

    :raises WireError: it is something else.
    """
    value = fields.get(name)
    if value is None or isinstance(value, bool):
        return bool(value)
    raise _field_error(name)


def read_address(fields: Fields, host: bytes, port: bytes) -> PeerAddress:
    """
    Read a peer's IP address and port from two fields, without normalizing them.

    :param host: the name of the field with the IP address.
    :param port: the name of the field with the port.
    :raises WireError: it is neither IPv4 nor IPv6, or the port is out of range.
    """
    ip = read_bytes(fields, host)
    if len(ip) not in _IP_BYTES:
        raise WireError(
            Fault.ADDRESS,
            f"an IP address in the message has {len(ip)} bytes, not 4 or 16",
        )
    return PeerAddress(ip, read_number(fields, port, UINT16))


def read_versions(fields: Fields) -> Versions | None:
    """
    Read a peer's protocol versions from the field ``Vsn``; None if it is absent.

    :raises WireError: there are not exactly six bytes.
    """
    return _unpack_versions(read_bytes(fields, b"Vsn"))


# Peers have few different versions, if not all the same.
@lru_cache(maxsize=64)
def _unpack_versions(packed: bytes) -> Versions | None:
    if not packed:
        return None
    if len(packed) != _VERSION_COUNT:
        raise WireError(
            Fault.VERSIONS,
            f"the message lists {len(packed)} protocol versions, not {_VERSION_COUNT}",
        )
    return Versions(*packed)


def pack_versions(versions: Versions | None) -> bytes | None:
    """Encode a peer's protocol versions for memberlist's field ``Vsn``."""
    return None if versions is None else bytes(versions)


def _field_error(name: bytes) -> WireError:
    return WireError(
        Fault.FIELD, f"the message's field {name.decode()} has the wrong type or range"
    )
