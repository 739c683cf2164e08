"""Tests of `e2d.e2db.original.format`, on what the original itself wrote."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

import tests.properties  # noqa: F401 - sets up Hypothesis
from e2d.e2db.original.format import OriginalTable
from e2d.formats.gob import FieldType, Structure, encode
from tests.e2db.original_fixture import FIELD_SECRET, TABLE_SECRETS, original_keys
from tests.options import examples

KEYS = original_keys()
AT = datetime(2020, 7, 8, 9, 10, 11, 123456, UTC)
ACCOUNT = {"ID": "a", "Note": "", "Once": b"once", "Twice": b"twice"}


def rows(namespace: str, name: str) -> list[dict[str, Any]]:
    """All rows in the ranges of a table."""
    table = OriginalTable(namespace, name)
    decode = table.decoder(KEYS[table.definition_key])
    return [
        decode(key, value)
        for start, end in table.row_ranges
        for key, value in KEYS.items()
        if start <= key < end
    ]


def row(key: str, value: bytes | None = None, **secrets: bytes) -> dict[str, Any]:
    """The row at a key, or another value in its place."""
    namespace, name, _ = key.rsplit("/", 2)
    table = OriginalTable(namespace, name, **secrets)
    decode = table.decoder(KEYS[table.definition_key])
    return decode(key.encode(), KEYS[key.encode()] if value is None else value)


class LayoutTests(SynchronousTestCase):
    """Which keys are rows."""

    def test_users(self) -> None:
        """The ranges leave out the definition, the indexes and the counter."""
        self.assertEqual(b"3", KEYS[b"/app/User/_table/ID/last"])
        ann, bob = rows("/app/", "User")
        self.assertEqual(
            {
                "ID": 1,
                "Name": "Ann",
                "Email": "ann@example.org",
                "Role": "admin",
                "Enabled": True,
                "Created": AT,
            },
            ann,
        )
        self.assertEqual((2, False, None), (bob["ID"], bob["Enabled"], bob["Created"]))

    def test_odd_keys(self) -> None:
        """Paths and keys with an underscore are found, unless they left the table."""
        self.assertIn(b"/out", KEYS)
        self.assertEqual(
            "/ _hidden _index _index0 _table.x _tables /etc/tls.key large /tls.crt",
            " ".join(each["Path"] for each in rows("", "SharedFile")),
        )

    def test_bad_name(self) -> None:
        """A name is neither empty nor a path."""
        self.assertRaises(ValueError, OriginalTable, "", "")
        self.assertRaises(ValueError, OriginalTable, "", "app/User")


class ValueTests(SynchronousTestCase):
    """What becomes of Go's values."""

    def test_kinds(self) -> None:
        """Each kind has its value and its zero; unexported fields are not stored."""
        expected: dict[str, tuple[object, object]] = {
            "ID": ("full", "zero"),
            "Int8": (-128, 0),
            "Int64": (-(2**63), 0),
            "Uint8": (255, 0),
            "Uint64": (2**64 - 1, 0),
            "Float32": (1.5, 0.0),
            "Float64": (-0.1, 0.0),
            "Complex": (1 - 2j, 0j),
            "Bool": (True, False),
            "String": ("é\udcff", ""),
            "Bytes": (b"\0\xff", b""),
            "Array": ([1, 2], [0, 0]),
            "Duration": (90 * 10**9, 0),
            "Strings": (["a", ""], []),
            "Points": ([{"X": 1, "Y": 0}, {"X": 0, "Y": 0}], []),
            "Map": ({"a": [1], "": []}, {}),
            "ByPoint": ({(0, 2): "p"}, {}),
            "Point": ({"X": 3, "Y": 4}, {"X": 0, "Y": 0}),
            "PointPtr": ({"X": 0, "Y": 0}, None),
            "IntPtr": (7, 0),
            "IP": (bytes([192, 0, 2, 1]), b""),
            "Big": (b"\2\1" + bytes(14), None),
            "Any": (None, None),
        }
        full, zero = row("/Kinds/full"), row("/Kinds/zero")
        self.assertEqual(expected, {name: (full[name], zero[name]) for name in full})

    def test_times(self) -> None:
        """Times are found behind pointers and in maps; the zero time is none."""
        self.assertEqual(
            {"ID": "utc", "Ptr": AT, "At": AT, "Seen": {AT: True}}, row("/Event/utc")
        )
        self.assertEqual(
            {"ID": "zero", "Ptr": None, "At": None, "Seen": {}}, row("/Event/zero")
        )

    def test_zones(self) -> None:
        """A time keeps its offset, to the second."""
        east, west = row("/Event/east")["At"], row("/Event/west")["At"]
        self.assertEqual("2020-07-08T09:10:11.123456+05:30", east.isoformat())
        self.assertEqual("2020-07-08T09:10:11.123456-04:56:02", west.isoformat())

    def test_embedded(self) -> None:
        """Embedded fields are decrypted and promoted, and the outer field wins."""
        base, point = {"ID": 1, "Name": "inner", "Token": b"token"}, {"X": 5, "Y": 0}
        self.assertEqual(
            {**base, **point, "Base": base, "Point": point, "Name": "outer"},
            row("/Derived/1", field_secret=FIELD_SECRET),
        )

    def test_ambiguous(self) -> None:
        """A structure that was added later does not pass for the embedded one."""
        found = row("/Derived/2", field_secret=FIELD_SECRET)
        self.assertEqual((2, 9), (found["Base"]["ID"], found["Owner"]["ID"]))
        self.assertNotIn("ID", found)

    def test_recursive(self) -> None:
        """A type may point to itself."""
        self.assertEqual({"ID": 1, "Next": {"ID": 2, "Next": None}}, row("/Node/1"))

    def test_large(self) -> None:
        """A row may be larger than a message of gossip."""
        self.assertEqual(b"0123456789" * 10_000, row("/SharedFile/large")["Data"])


class EncryptionTests(SynchronousTestCase):
    """Encrypted tables and fields."""

    def test_tables(self) -> None:
        """A short secret is padded and a long one is cut, as the original does."""
        short, long = (
            row(f"/{name}/Account/a", table_secret=secret, field_secret=FIELD_SECRET)
            for name, secret in TABLE_SECRETS.items()
        )
        self.assertEqual((ACCOUNT, ACCOUNT), (short, long))

    def test_fields(self) -> None:
        """A field is decrypted as often as it was encrypted."""
        self.assertEqual(
            {**ACCOUNT, "ID": "inserted"},
            row("/Account/inserted", field_secret=FIELD_SECRET),
        )

    def test_left_in_plaintext(self) -> None:
        """A field that the original's update left in plaintext is read."""
        self.assertIn(b"\4once", KEYS[b"/Account/updated"])
        self.assertEqual(
            {**ACCOUNT, "ID": "updated", "Note": "new"},
            row("/Account/updated", field_secret=FIELD_SECRET),
        )

    def test_added_field(self) -> None:
        """An encrypted field that the definition lacks needs the secret too."""
        self.assertRaises(ValueError, row, "/Account/later")
        self.assertEqual(
            {"ID": "later", "Added": b"added"},
            row("/Account/later", field_secret=FIELD_SECRET),
        )

    def test_looks_encrypted(self) -> None:
        """A field without the tag may begin like an encrypted one."""
        found = row("/SharedFile/tls.crt", field_secret=FIELD_SECRET)
        self.assertEqual(b"ENCRYPTED: not so", found["Data"])


class RefusalTests(SynchronousTestCase):
    """What cannot be read."""

    def refused(self, key: str, why: str, **arguments: bytes) -> None:
        """Check the line with which a row is refused."""
        error = self.assertRaises(ValueError, row, key, **arguments)
        self.assertEqual(f"cannot read the row '{key}': {why}", str(error))

    def test_table_secret(self) -> None:
        """A missing or wrong secret of a table is named."""
        key = "/short/Account/a"
        self.refused(key, "it is encrypted; give table_secret")
        self.refused(key, "table_secret is wrong, or it is damaged", table_secret=b"x")

    def test_field_secret(self) -> None:
        """A missing or wrong secret of a field is named."""
        key = "/Account/inserted"
        self.refused(key, "its field 'Once' is encrypted; give field_secret")
        self.refused(
            key,
            "field_secret is wrong, or its field 'Once' is damaged",
            field_secret=b"x",
        )

    def test_values(self) -> None:
        """Values without a counterpart are refused, not dropped."""
        self.refused(
            "/Kinds/interface",
            "the gob data has an interface value, which is not supported",
        )
        self.refused("/Event/far", "a time whose year or zone a datetime cannot hold")
        self.refused("/Event/close", "a map with keys that are equal in Python")

    def test_same_name(self) -> None:
        """The fields of a structure have different names."""
        kind = Structure(name="", identifier=64, fields=(("A", FieldType.INT),) * 2)
        self.refused(
            "/Node/1", "a gob with two fields of one name", value=encode(kind, {})
        )

    def test_other_definition(self) -> None:
        """The definition is that of the table."""
        decoder = OriginalTable("", "User").decoder
        error = self.assertRaises(ValueError, decoder, KEYS[b"/Node/_table"])
        self.assertIn("'/User/_table' does not define", str(error))


@st.composite
def damaged(draw: st.DrawFn, *keys: bytes) -> bytes:
    """The value of one of the keys, with a few other bytes."""
    value = bytearray(KEYS[draw(st.sampled_from(keys))])
    for _ in range(draw(st.integers(1, 3))):
        value[draw(st.integers(0, len(value) - 1))] = draw(st.integers(0, 255))
    return bytes(value)


class AnyBytesTests(SynchronousTestCase):
    """Any bytes are read, or refused with a `ValueError` of one line."""

    @settings(max_examples=examples(500))
    @given(
        st.binary()
        | st.binary().map(lambda rest: b"ENCRYPTED:" + rest)
        | damaged(b"/Kinds/full", b"/Event/utc", b"/Derived/1")
    )
    def test_row(self, value: bytes) -> None:
        """That holds for a row."""
        try:
            row("/Derived/1", value, table_secret=b"x", field_secret=FIELD_SECRET)
        except ValueError as error:
            self.assertNotIn("\n", str(error))

    @settings(max_examples=examples(300))
    @given(st.binary() | damaged(b"/Account/_table"))
    def test_definition(self, value: bytes) -> None:
        """That holds for a definition."""
        try:
            OriginalTable("", "Account").decoder(value)
        except ValueError as error:
            self.assertNotIn("\n", str(error))
