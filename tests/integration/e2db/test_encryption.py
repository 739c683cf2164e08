"""Etcd never gets what is encrypted, and keys can be changed while a table is used."""

from __future__ import annotations

import json
import traceback
from base64 import urlsafe_b64decode
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from threading import Event
from typing import Annotated

from e2d import e2db
from tests.harness.e2db.databases import DatabaseTestCase, User

OLD, NEW = e2db.generate_key(), e2db.generate_key()


@dataclass
class Login:
    """Has two secrets."""

    id: Annotated[int, e2db.PrimaryKey(auto=True)]
    email: Annotated[str, e2db.Encrypted, e2db.Unique]
    token: Annotated[str, e2db.Encrypted] = "secret-token"
    visits: int = 0


ANN, BOB = Login(1, "secret-ann"), Login(2, "secret-bob", "secret" * 200)


class EncryptionTestsMixin:
    """What holds for encrypted fields and for encrypted tables."""

    encrypted: bool

    def setUp(self) -> None:
        """Insert a small row and a large one."""
        super().setUp()
        self.logins = self.open(OLD)
        self.logins.insert_many([ANN, BOB])

    def open(self, *keys) -> e2db.Table:
        """The table on another connection."""
        return self.connect(keys=keys).table(Login, encrypted=self.encrypted)

    def stored(self, part: bytes) -> dict[bytes, bytes]:
        """Keys of the table."""
        return self.etcd.items(self.prefix + b"tables/Login/" + part)

    def test_hidden(self) -> None:
        """No key or value has a secret, and each write has another ciphertext."""
        self.assertNotIn("secret", repr(self.etcd.items(self.prefix)))
        before = self.stored(b"rows")
        self.logins.save(ANN)
        self.assertNotEqual(before, self.stored(b"rows"))

    def test_cursor(self) -> None:
        """It does not tell the value that rows are sorted by."""
        query = self.logins.order_by(self.logins.email.asc())
        cursor = query.page(1).cursor
        self.assertNotIn(b"secret", urlsafe_b64decode(cursor + "=="))
        self.assertEqual([BOB], query.page(1, cursor).rows)

    def test_queries(self) -> None:
        """Equality uses the index, and a range reads all rows."""
        email, where = self.logins.email, self.logins.where
        equal, above = where(email.in_([BOB.email, "x"])), where(email > ANN.email)
        self.assertEqual((BOB, ("email",)), (equal.one(), equal.explain().indexes))
        self.assertEqual((BOB, ()), (above.one(), above.explain().indexes))
        self.assertNotIn("secret", repr((equal, equal.explain(), email == ANN.email)))

    def test_unique(self) -> None:
        """A value is refused without being told, until it is free."""
        again = replace(ANN, id=0)
        self.assert_refused(
            e2db.UniqueViolation, "email <encrypted> already", self.logins.insert, again
        )
        self.logins.update(ANN, email="other")
        self.logins.insert(again)

    def test_wrong_key(self) -> None:
        """The table is not opened."""
        self.assert_refused(e2db.EncryptionError, "was not given", self.open, NEW)
        self.assert_refused(e2db.EncryptionError, "was not given", self.open)

    def test_moved(self) -> None:
        """The ciphertext of one row is not accepted in another."""
        (_, value), (key, _) = self.stored(b"rows").items()
        self.etcd.put(key, value)
        self.assert_refused(e2db.CorruptData, "changed or moved", self.logins.get, 2)

    def test_schema_without_key(self) -> None:
        """A damaged schema does not make a program write plaintext."""
        ((key, value),) = self.stored(b"schema").items()
        self.etcd.put(
            key, json.dumps({**json.loads(value), "key_check": None}).encode()
        )
        self.assert_refused(
            e2db.CorruptData, "damaged", self.logins.insert, Login(0, "a")
        )

    def test_failed_step(self) -> None:
        """Its error does not tell the value."""
        self.assert_tells_nothing("ValueError", lambda row: int(row["token"]))

    def test_failed_call_in_step(self) -> None:
        """Nor does an error of e2db about another table."""
        users = self.connect().table(User)
        users.insert(User(0, ANN.token))
        self.assert_tells_nothing(
            "UniqueViolation", lambda row: users.insert(User(0, row["token"]))
        )

    def assert_tells_nothing(self, kind: str, step) -> None:
        """The error of a step is named, and not quoted."""
        error = self.assert_refused(
            e2db.MigrationError,
            kind,
            self.connect(keys=[OLD]).table,
            Login,
            version=2,
            migrations={2: step},
            encrypted=self.encrypted,
        )
        self.assertNotIn(ANN.token, "".join(traceback.format_exception(error)))

    def test_rotation(self) -> None:
        """Afterwards only the new key opens the table."""
        both = self.open(NEW, OLD)
        self.assertEqual((True, False), (both.rotate_key(), both.rotate_key()))
        self.assertEqual([ANN, BOB], self.open(NEW).all())
        self.assertEqual(2, len(self.stored(b"rows")))
        self.assertRaises(e2db.EncryptionError, self.logins.get, 1)

    def test_rotation_in_use(self) -> None:
        """Connections with both keys miss no row and lose no write."""
        done = Event()

        def write(logins):
            count = 0
            while not (done.is_set() and count):
                logins.update(1, visits=lambda visits: visits + 1)
                count += 1
            return count

        def read(logins):
            while not done.is_set():
                self.assertEqual(BOB, logins.where(logins.email == BOB.email).one())
                self.assertEqual(2, logins.count())

        with ThreadPoolExecutor(2) as pool:
            try:
                writer, reader = (
                    pool.submit(each, self.open(OLD, NEW)) for each in (write, read)
                )
                for keys in [(NEW, OLD), (OLD, NEW), (NEW, OLD)]:
                    self.assertTrue(self.open(*keys).rotate_key())
            finally:
                done.set()
        reader.result()
        self.assertEqual(writer.result(), self.open(NEW).get(1).visits)


class FieldTests(EncryptionTestsMixin, DatabaseTestCase):
    """Encrypted fields."""

    encrypted = False

    def test_other_field(self) -> None:
        """The ciphertext of one field is not accepted in another."""
        (key, value), _ = self.stored(b"rows").items()
        row = json.loads(value)
        self.etcd.put(key, json.dumps({**row, "email": row["token"]}).encode())
        self.assert_refused(e2db.CorruptData, "changed or moved", self.logins.get, 1)

    def test_forgotten_marker(self) -> None:
        """The line warns of what a new version would do, which then does it."""

        @dataclass
        class Plain(Login):
            email: Annotated[str, e2db.Encrypted]  # an earlier difference
            token: str = ""

        table = partial(self.connect(keys=[OLD]).table, Plain, name="Login")
        self.assert_refused(e2db.SchemaError, "stores it as plaintext", table)
        self.assertNotIn(ANN.token, repr(self.stored(b"")))
        table(version=2)
        self.assertIn(ANN.token, repr(self.stored(b"")))

    def test_no_key(self) -> None:
        """No table is created without one."""
        self.assert_refused(
            e2db.EncryptionError, "keys=[key]", self.connect().table, Login, name="new"
        )

    def test_bad_key(self) -> None:
        """The line says which, and does not show it."""
        self.assert_refused(e2db.UsageError, "must be a list", self.connect, keys=OLD)
        self.assert_refused(e2db.UsageError, "keys[0]", self.open, None)
        error = self.assert_refused(e2db.UsageError, "keys[1]", self.open, OLD, NEW[4:])
        self.assertNotIn(NEW[4:], str(error))


class TableTests(EncryptionTestsMixin, DatabaseTestCase):
    """Encrypted tables."""

    encrypted = True

    def test_primary_key(self) -> None:
        """One that is not automatic is hidden too."""

        @dataclass
        class Name:
            name: Annotated[str, e2db.PrimaryKey]

        names = self.connect(keys=[OLD]).table(Name, encrypted=True)
        rows = [names.insert(Name(f"secret-{each}")) for each in range(5)]
        self.assertNotIn("secret", repr(self.etcd.items(self.prefix)))
        self.assertEqual(rows[1], names.get("secret-1"))
        self.assertEqual(rows, names.order_by(names.name).all())

    def test_validator(self) -> None:
        """Its error does not tell the value of a field without a marker."""

        class Numbered(User):
            def __init__(self, **given):
                super().__init__(**given)
                int(self.email)

        users = self.connect(keys=[OLD]).table(Numbered, encrypted=True)
        users.insert(Numbered(id=1, email="1"))
        error = self.assertRaises(e2db.InvalidValue, users.update, 1, email=ANN.email)
        self.assertNotIn(ANN.email, "".join(traceback.format_exception(error)))

    def test_forgotten_flag(self) -> None:
        """The table is not decrypted, whatever the version."""
        db, before = self.connect(keys=[OLD]), self.stored(b"")
        for version in (1, 2):
            self.assert_refused(
                e2db.SchemaError,
                "give encrypted=True",
                db.table,
                Login,
                version=version,
            )
        self.assertEqual(before, self.stored(b""))

    def test_existing_table(self) -> None:
        """A migration encrypts it, and another decrypts it."""
        db = self.connect(keys=[OLD])
        ann = db.table(User).insert(User(0, "secret-ann", "secret-role"))
        users = db.table(User, version=2, encrypted=True)
        self.assertNotIn("secret", repr(self.etcd.items(self.prefix)))
        self.assertEqual(ann, users.where(users.role == ann.role).one())
        db.table(User, version=3, encrypted=False)
        self.assertEqual([ann], self.connect().table(User, version=3).all())
