"""The check of e2db's tables; tests/integration/e2db/test_undo.py has real ones."""

from contextlib import nullcontext
from random import Random

from attrs import evolve

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db.models.schema import Schema
from e2d.interfaces import Put
from e2d.undo import temporary_files
from e2d.undo.comparison import Comparison
from e2d.undo.putting_back import UndoPlan, Writer
from e2d.undo.sources import look_at_cluster
from e2d.undo.tables import Damage, check_tables
from e2d.undo.temporary_files import require_space
from tests.undo.simulated import now, one_etcd

TABLE = b"/e2db/app/tables/User/"
FIELDS = {"name": "str primary", "email": "str indexed unique"}
HIDDEN = "str? unique encrypted"
SCHEMA = Schema(
    version=1, generation="0a", fields=FIELDS, encrypted=False, key_check=None
)


def row(name, email):
    """The keys of a row and of its index entry."""
    return TABLE + b"rows/0a/%s#" % name, TABLE + b"index/0a/email/%s#%s#" % (
        email,
        name,
    )


class CheckTests(SynchronousTestCase):
    """One row is put back, and a client writes after the preview."""

    def damage_after(self, keys, meanwhile=lambda: None):
        """The damage at the end, if the client writes these keys."""
        clock = Clock()
        client, _ = one_etcd(clock, Random(0))
        now(client.put(TABLE + b"schema", SCHEMA.encode(), None))
        cluster = now(look_at_cluster(clock, client, lambda *_: nullcontext(int)))
        comparison = Comparison()
        comparison.add_past((key, 0, 1, b"old") for key in row(b"ann", b"a"))
        plan = UndoPlan(comparison, overwrite=False)
        self.assertEqual(now(check_tables(cluster, plan, TABLE, is_written=False)), [])
        now(client.transact([], [Put(key, b"new") for key in keys], []))
        self.successResultOf(Writer(clock, client).run(plan, int))
        meanwhile()
        found = now(check_tables(cluster, plan, TABLE, is_written=True))
        return [finding.damage for finding in found]

    def test_other_row(self) -> None:
        """An unrelated row does no harm."""
        self.assertEqual(self.damage_after(row(b"bob", b"b")), [])

    def test_unique_value(self) -> None:
        """A row that takes the unique value is noticed."""
        self.assertEqual(self.damage_after(row(b"bob", b"a")), [Damage.DUPLICATES])

    def test_primary_key(self) -> None:
        """A row that takes the primary key makes the old index entry stale."""
        self.assertEqual(self.damage_after(row(b"ann", b"b")), [Damage.INDEXES])

    def test_unreadable_schema(self) -> None:
        """A check that cannot be made has not passed."""
        self.assertEqual(self.damage_after([TABLE + b"schema"]), [Damage.UNCHECKED])

    def test_resumed(self) -> None:
        """An interrupted run has put back one of two rows with the same value."""
        twins = [*row(b"bob", b"b"), *row(b"cy", b"b")]
        self.assertEqual(self.damage_after(twins), [Damage.DUPLICATES])

    def test_no_room(self) -> None:
        """A full disk after the last write is no interruption of the restore."""

        def fill() -> None:
            self.patch(
                temporary_files, "require_space", lambda _: require_space(1 << 62)
            )

        self.assertEqual(self.damage_after([], fill), [Damage.UNCHECKED])


class RefusalTests(SynchronousTestCase):
    """Rows of revision 3 are to be put back. All rows have the same email."""

    def forbidden(self, *, old=(), later=(), lost=(b"ann",), email="str unique"):
        """The findings that forbid the restore."""
        clock = Clock()
        client, _ = one_etcd(clock, Random(0))
        schema = evolve(SCHEMA, fields=FIELDS | {"email": email}, key_check="k")
        now(client.put(TABLE + b"schema", schema.encode(), None))
        for names in (old, later):
            keys = [b"mark", *(key for name in names for key in row(name, b"a"))]
            now(client.transact([], [Put(key, b"new") for key in keys], []))
        cluster = now(look_at_cluster(clock, client, lambda *_: nullcontext(int)))
        comparison = Comparison()
        keys = (key for name in lost for key in row(name, b"a"))
        comparison.add_past((key, 0, 1, b"old") for key in keys)
        comparison.add_past([(TABLE + b"last-id", 0, 1, b"p1")])
        plan = UndoPlan(comparison, overwrite=False)
        found = now(check_tables(cluster, plan, TABLE, 3, is_written=False))
        return [(each.damage, each.row) for each in found if each.forbids]

    def test_taken(self) -> None:
        """The row that has taken the value is named."""
        expected = [(Damage.DUPLICATES, TABLE + b"rows/0a/bob#")]
        self.assertEqual(self.forbidden(later=[b"bob"]), expected)

    def test_not_its_doing(self) -> None:
        """Duplicates that exist already, or that the past had, forbid nothing."""
        self.assertEqual(self.forbidden(later=[b"bob", b"cy"], lost=[]), [])
        self.assertEqual(self.forbidden(lost=[b"ann", b"bob"]), [])

    def test_hidden_value(self) -> None:
        """An encrypted value that may be None is refused."""
        [(damage, _)] = self.forbidden(later=[b"bob"], email=HIDDEN)
        self.assertIs(damage, Damage.POSSIBLE_DUPLICATES)

    def test_hidden_none(self) -> None:
        """One that two rows had at the same time is None."""
        self.assertEqual(self.forbidden(old=[b"bob"], email=HIDDEN), [])
        self.assertEqual(self.forbidden(later=[b"bob", b"cy"], email=HIDDEN), [])
        twins = [b"ann", b"cy"]
        self.assertEqual(self.forbidden(later=[b"bob"], lost=twins, email=HIDDEN), [])
