"""The requests and answers with which nodes change the gossip encryption keys."""

from __future__ import annotations

import re
from enum import IntEnum

from attrs import frozen

from e2d.advice import cut
from e2d.advice.encoding import encode_commands, with_commands
from e2d.gossip.codec.arrays import pack, read_bytes, read_text, unpack
from e2d.gossip.codec.errors import PayloadError
from e2d.model import KeyChange, KeyName, NodeKeys
from e2d.swim.encryption import KEY_BYTES

TOPIC = "keys"
"""The tag that starts each direct message about gossip keys. Others have other tags."""

_MAX_MESSAGE_BYTES = 4096
_VALUE_COUNT = 8
ID_BYTES = 8
_KEY_NAME = re.compile("[0-9a-f]{8}")
_MAX_KEYS = 64
_MAX_REFUSAL_CHARACTERS = 300
_REQUEST = "ask"
_ANSWER = "answer"


NO_KEY = KeyName("")
"""
The placeholder for a gossip key's name in a request that concerns no particular key.
"""


class KeyOperation(IntEnum):
    """An operation on a node's gossip keys. The numbers are those on the wire."""

    LIST = 1
    """Return the names of the node's gossip keys."""
    ADD = 2
    """Accept a new gossip key, and record that a change to it is in progress."""
    USE = 3
    """Encrypt gossip with the named key."""
    REMOVE = 4
    """Stop accepting the named gossip key."""
    FINISH = 5
    """Record that the gossip key change is complete: all nodes use the new key."""
    LOCK = 6
    """List the node's gossip keys, and refuse other key changes until `UNLOCK`."""
    UNLOCK = 7
    """Release the lock on the node's gossip keys at the end of a command."""


@frozen(kw_only=True)
class KeyRequest:
    """
    A request that another node list, lock or change its gossip keys.

    :param request_id: random, to match the answer.
    :param lock_owner: a random id of the command that this request belongs to. While
        one command holds the lock of a node, requests of others are refused, and so are
        late ones.
    :param name: the name of the key; empty for `KeyOperation.LIST`.
    :param key: the key itself, for `KeyOperation.ADD`. Such messages are always
        encrypted.
    :param old_name: for `KeyOperation.ADD`, the primary key before the change.
    """

    operation: KeyOperation
    request_id: bytes = bytes(8)
    lock_owner: bytes = bytes(8)
    name: KeyName = NO_KEY
    key: bytes = b""
    old_name: KeyName = NO_KEY


@frozen(kw_only=True)
class KeyAnswer:
    """
    A node's answer to a request about its gossip keys.

    :param refusal: why the request was refused, in one line; empty if it was not.
    :param keys: the keys that the node has now.
    """

    request_id: bytes
    refusal: str
    keys: NodeKeys


def pack_key_message(message: KeyRequest | KeyAnswer) -> bytes:
    """Encode a request or an answer about gossip keys."""
    if isinstance(message, KeyRequest):
        return pack(
            (
                TOPIC,
                _REQUEST,
                message.request_id,
                int(message.operation),
                message.name,
                message.key,
                message.old_name,
                message.lock_owner,
            )
        )
    keys = message.keys
    change = keys.change
    refusal = cut(message.refusal, _MAX_REFUSAL_CHARACTERS)
    return pack(
        (
            TOPIC,
            _ANSWER,
            message.request_id,
            refusal,
            list(keys.names[:_MAX_KEYS]),
            None if change is None else change.new,
            None if change is None else change.old,
            encode_commands(refusal) or None,
        )
    )


def unpack_key_message(data: bytes) -> KeyRequest | KeyAnswer | None:
    """
    Decode a request or an answer about gossip keys.

    :return: None for a direct message about something else.
    :raises PayloadError: it is about keys, and invalid.
    """
    topic, *values = unpack(data, _VALUE_COUNT, _MAX_MESSAGE_BYTES)
    if topic != TOPIC:
        return None
    kind, request_id, *rest = values
    checked_id = read_bytes(request_id, "the request's id", ID_BYTES)
    if kind == _REQUEST:
        return _read_request(checked_id, rest)
    if kind == _ANSWER:
        return _read_answer(checked_id, rest)
    raise PayloadError(
        "the message about gossip keys is neither a request nor an answer"
    )


def _read_request(request_id: bytes, values: list[object]) -> KeyRequest:
    operation, name, key, old, lock_owner = values
    if type(operation) is not int or operation not in set(KeyOperation):
        raise PayloadError(
            "this version of e2d does not know the requested operation on gossip keys"
        )
    if not isinstance(key, bytes) or len(key) not in {0, *KEY_BYTES}:
        raise PayloadError("the gossip key is not 16, 24 or 32 bytes long")
    return KeyRequest(
        request_id=request_id,
        operation=KeyOperation(operation),
        lock_owner=read_bytes(lock_owner, "the owner of a lock", ID_BYTES),
        name=_read_optional_key_name(name) or NO_KEY,
        key=key,
        old_name=_read_optional_key_name(old) or NO_KEY,
    )


def _read_answer(request_id: bytes, values: list[object]) -> KeyAnswer:
    refusal, names, new, old, commands = values
    if not isinstance(names, list) or not names:
        raise PayloadError("the answer lists no gossip keys")
    change = None
    if new is not None or old is not None:
        change = KeyChange(new=_read_key_name(new), old=_read_key_name(old))
    text = read_text(refusal, "the refusal") if refusal else ""
    return KeyAnswer(
        request_id=request_id,
        refusal=with_commands(text, commands),
        keys=NodeKeys(names=tuple(map(_read_key_name, names)), change=change),
    )


def _read_optional_key_name(value: object) -> KeyName | None:
    return None if value == "" else _read_key_name(value)


def _read_key_name(value: object) -> KeyName:
    name = read_text(value, "the name of a key")
    if _KEY_NAME.fullmatch(name) is None:
        raise PayloadError("the name of a gossip key is not 8 hexadecimal digits")
    return KeyName(name)
