"""
Where the rows of a table of the original e2db are, and how they are decoded. No I/O.

Below ``/NAMESPACE/TABLE/`` the original keeps a definition at ``_table``, counters and
locks in ``_table/``, indexes in ``_index/``, and each row at its primary key. A row is
a gob with its own types. The definition only adds the tags of the fields. It is written
once, so rows may have fields that it lacks.

Note [Layers of encryption]
    The original's ``Insert`` encrypts a field once for each of its tags. ``Update``
    encrypts a changed field once, and takes a layer off an unchanged one. So a field
    has any number of layers, or none, and only its bytes tell.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from e2d.e2db.errors import UsageError
from e2d.e2db.original.go_values import decode_structure

__all__ = ["OriginalTable", "WrongSecret"]

# The original's pkg/e2db/crypto: the header, a nonce, and AES-256-GCM with its tag.
_HEADER = b"ENCRYPTED:"
_NONCE_BYTES = 12
_KEY_BYTES = 32

type _Definition = Mapping[str, list[object]]
"""The names of the tags of each field of a Go structure, embedded fields included."""


class WrongSecret(ValueError):
    """The secret of a row is missing, or does not decrypt it."""


class OriginalTable:
    """
    The keys and the row format of a table that Go e2db wrote.

    :ivar definition_key: the key whose value `decoder` needs. Every table has it.
    :ivar row_ranges: sorted, half-open ranges of keys, with the rows and nothing else.
    """

    def __init__(
        self,
        namespace: str,
        name: str,
        *,
        table_secret: bytes | None = None,
        field_secret: bytes | None = None,
    ) -> None:
        """
        Describe a table that a Go program wrote with Go e2db, by that program's
        settings.

        :param namespace: Go e2db's ``Config.Namespace``; may be empty.
        :param name: the name of the rows' Go structure, without its package.
        :param table_secret: the secret that was given to ``WithEncryption``.
        :param field_secret: Go e2db's ``Config.SecretKey``.
        :raises UsageError: no table can have this name.
        """
        if not isinstance(name, str) or not name or "/" in name:
            raise UsageError(
                f"{name!r} is not the name of a Go e2db table: give the name of the "
                "Go type"
            )
        if not isinstance(namespace, str):
            raise UsageError('the namespace must be text: give "" if there was none')
        namespace = namespace.strip("/")
        root = (f"/{namespace}/{name}" if namespace else f"/{name}").encode()
        self.definition_key: bytes = root + b"/_table"
        # "0" follows "/". Keys are cleaned like paths, so the row "/" is at the root.
        self.row_ranges: list[tuple[bytes, bytes]] = [
            (root, root + b"\0"),
            (root + b"/", root + b"/_index/"),
            (root + b"/_index0", root + b"/_table"),
            (root + b"/_table\0", root + b"/_table/"),
            (root + b"/_table0", root + b"0"),
        ]
        self._name = name
        self._table_cipher = (
            None if table_secret is None else AESGCM(_table_key(table_secret))
        )
        self._field_cipher = AESGCM(_digest(field_secret)) if field_secret else None

    def decoder(self, definition: bytes) -> Callable[[bytes, bytes], dict[str, Any]]:
        """
        Make the function that decodes a row from its key and value.

        It returns the decrypted fields by their names in Go, as `decode_structure`
        describes. As in Go, an embedded structure is under the name of its type, and
        its fields are also the row's. It raises ``ValueError`` for a row that is
        damaged, or whose secret is missing or wrong.

        :param definition: the value of `definition_key`.
        :raises ValueError: that is not the definition of this table.
        """
        return partial(self._row, self._definition(definition))

    def counter_key(self, definition: bytes, field: str) -> bytes:
        """
        The etcd key that holds the last value of an auto-incremented field.

        :raises UsageError: the field lacks the tag ``increment``.
        """
        fields = self._definition(definition)
        counted = [name for name, tags in fields.items() if "increment" in tags]
        if field not in counted:
            remedy = f"use {counted[0]}" if counted else "it has no automatic keys"
            raise UsageError(f"{self._name} has no counter for {field!r}: {remedy}")
        return self.definition_key + f"/{field}/last".encode()

    def _definition(self, data: bytes) -> _Definition:
        try:
            return _decode_definition(data, self._name)
        except ValueError as error:
            raise ValueError(
                f"{_quoted(self.definition_key)} does not define a Go e2db table: "
                f"{error}; check the namespace and the name"
            ) from None

    def _row(self, definition: _Definition, key: bytes, value: bytes) -> dict[str, Any]:
        try:
            row = decode_structure(self._decrypt_row(value))
            self._resolve_fields(definition, row)
        except ValueError as error:
            kind = WrongSecret if isinstance(error, WrongSecret) else ValueError
            raise kind(f"cannot read the row {_quoted(key)}: {error}") from None
        return row

    def _resolve_fields(self, definition: _Definition, row: dict[str, Any]) -> None:
        """
        Decrypt a row's fields, and copy the fields of embedded Go structures to the
        row's top level. If names clash, the least nested field wins.

        Go's gob encoding does not mark embedded structures. They are recognized because
        the table's definition lists their fields in place of their own names. An
        ordinary structure that was added later is not in the definition either. So a
        field is not copied if two structures at the same depth have its name.
        """
        name_counts: Counter[str] = Counter()
        level = [row]
        while level:
            fields = [(structure, name) for structure in level for name in structure]
            name_counts.update(name for _, name in fields)
            level = []
            for structure, name in fields:
                value = structure[name]
                if isinstance(value, bytes):
                    structure[name] = self._decrypt_field(definition, name, value)
                if name not in definition and isinstance(value, dict):
                    level.append(value)
                elif name in definition and name_counts[name] == 1:
                    row[name] = structure[name]

    def _decrypt_row(self, value: bytes) -> bytes:
        if not value.startswith(_HEADER):
            return value
        plain = _decrypt(self._table_cipher, value)
        if plain is None:
            raise _secret_error("it", "table_secret", self._table_cipher)
        return plain

    def _decrypt_field(self, definition: _Definition, name: str, value: bytes) -> bytes:
        """
        Remove all layers of encryption from a field; see Note [Layers of encryption].
        """
        plain = value
        while (inner := _decrypt(self._field_cipher, plain)) is not None:
            plain = inner
        is_secret = name not in definition or "encrypted" in definition[name]
        if plain is value and value.startswith(_HEADER) and is_secret:
            raise _secret_error(
                f"its field {name!r}", "field_secret", self._field_cipher
            )
        return plain


def _decode_definition(data: bytes, table: str) -> _Definition:
    """Decode Go e2db's definition of a table, a ``ModelDef``."""
    match decode_structure(data):
        case {"Name": name, "Fields": dict(fields)} if name == table:
            return {key: _tags(field) for key, field in fields.items()}
        case _:
            raise ValueError("the gob is not this table's definition")


def _tags(field: object) -> list[object]:
    match field:
        case {"Tags": list(tags)} if all(isinstance(tag, dict) for tag in tags):
            return [tag.get("Name") for tag in tags]
        case _:
            raise ValueError("a field has no list of tags")


def _digest(data: bytes) -> bytes:
    digest = hashes.Hash(hashes.SHA512_256())
    digest.update(data)
    return digest.finalize()


def _table_key(secret: bytes) -> bytes:
    """
    Derive a table's encryption key from its secret, as Go e2db does.

    ``WithEncryption`` does not hash the secret: it appends the hash of an empty input.
    """
    return (secret + _digest(b""))[:_KEY_BYTES]


def _decrypt(cipher: AESGCM | None, data: bytes) -> bytes | None:
    """The plaintext; ``None`` unless the data was encrypted with this key."""
    start = len(_HEADER) + _NONCE_BYTES
    if cipher is None or len(data) < start or not data.startswith(_HEADER):
        return None
    try:
        return cipher.decrypt(data[len(_HEADER) : start], data[start:], None)
    except InvalidTag:
        return None


def _secret_error(what: str, parameter: str, cipher: AESGCM | None) -> ValueError:
    if cipher is None:
        return WrongSecret(f"{what} is encrypted; give {parameter}")
    return WrongSecret(f"{parameter} is wrong, or {what} is damaged")


def _quoted(key: bytes) -> str:
    return repr(key.decode("utf-8", "replace"))
