"""Reads the raw keys of tables and checks their indexes, without any code of e2db."""

from __future__ import annotations

import hmac
import json
from collections.abc import Mapping
from functools import lru_cache

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

KEYS = (b"1" * 32, b"2" * 32)
"""Those that an encrypted table may have."""

_MAX_COPIED_BYTES = 512


def below(items: Mapping[bytes, bytes], prefix: bytes) -> dict[bytes, bytes]:
    """The items with a prefix, without it."""
    return {
        key.removeprefix(prefix): value
        for key, value in items.items()
        if key.startswith(prefix)
    }


@lru_cache
def _derive(key: bytes, generation: bytes, purpose: bytes) -> bytes:
    return HKDF(SHA256(), 32, generation, b"e2db " + purpose).derive(key)


class AuditedTable:
    """
    A table whose primary key is ``id``, and whose keys hold words and natural numbers.

    :param items: of the namespace, without its prefix.
    :ivar rows: as JSON, by primary key.
    :ivar leftovers: the keys of other generations.
    :raises AssertionError: an index is wrong.
    """

    def __init__(self, items: Mapping[bytes, bytes], name: str) -> None:
        items = below(items, f"tables/{name}/".encode())
        self._schema = json.loads(items[b"schema"])
        self.version = self._schema["version"]
        self.generation = self._schema["generation"].encode()
        self.last_id = int(items.get(b"last-id", b".0").partition(b".")[2])
        self.leftovers = [
            key
            for key in items
            if key.startswith((b"rows/", b"index/")) and self.generation not in key
        ]
        self.rows = {}
        wanted = {}
        for row_id, value in below(items, b"rows/%s/" % self.generation).items():
            row = self._decode(row_id, value)
            assert row_id == self._part("id", row), f"misplaced row: {row_id}"
            self.rows[row["id"]] = row
            for each in self._fields("indexed") - {"id"}:
                key = b"%s/%s%s" % (each.encode(), self._part(each, row), row_id)
                wanted[key] = value if len(value) <= _MAX_COPIED_BYTES else b""
        self._check(below(items, b"index/%s/" % self.generation), wanted)

    def _check(self, found, wanted) -> None:
        assert not (keys := found.keys() - wanted), f"orphaned index entries: {keys}"
        assert not (keys := wanted.keys() - found), f"missing index entries: {keys}"
        assert found == wanted, f"stale index entries: {found.items() - wanted.items()}"
        for name in self._fields("unique"):
            values = [row[name] for row in self.rows.values() if row[name] is not None]
            assert len(values) == len(set(values)), f"duplicate {name}: {values}"
        if self._fields("auto"):
            assert max(self.rows, default=0) <= self.last_id, "last-id is too small"

    def _fields(self, flag: str) -> set[str]:
        return {name for name, text in self._schema["fields"].items() if flag in text}

    def _key(self, purpose: bytes) -> bytes:
        checks = {
            _derive(key, self.generation, b"check")[:16].hex(): key for key in KEYS
        }
        return _derive(checks[self._schema["key_check"]], self.generation, purpose)

    def _decode(self, row_id: bytes, value: bytes):
        if self._schema["encrypted"]:
            value = AESGCM(self._key(b"values")).decrypt(value[:12], value[12:], row_id)
        return json.loads(value)

    def _part(self, name: str, row) -> bytes:
        value = "!" if row[name] is None else row[name]
        text = f"p{len(str(value)):02}.{value}#" if type(value) is int else f"{value}#"
        if name in self._fields("encrypted"):
            signed = f"{name}\0{text}".encode()
            text = hmac.digest(self._key(b"indexes"), signed, "sha256")[:16].hex() + "#"
        return text.encode()
