"""Queries of e2db on a real etcd, beside the same questions asked of a list."""

from __future__ import annotations

import contextlib
import operator
import tracemalloc
from dataclasses import dataclass
from itertools import islice
from random import Random
from typing import Annotated

from e2d import e2db
from e2d.e2db.connections import open_database
from e2d.e2db.kv import scan
from e2d.e2db.queries import selection
from e2d.rpc import methods
from tests.harness.e2db.databases import PATIENCE, DatabaseTestCase, User
from tests.harness.etcd.lines import on_each_line
from tests.options import LONG, long

SEEDS = 3000 if LONG else 60
TEXTS = ["", "a", "a b", "a#", "a$", "a%", "a/", "ab", "b", "\0", "é", "\U0010ffff"]
NUMBERS = [-100, -9, -1, 0, 1, 9, 10, 11, 100]
DOMAINS = {
    "id": range(-20, 21),
    "text": TEXTS,
    "secret": TEXTS,
    "number": NUMBERS,
    "plain": NUMBERS,
}


@dataclass(frozen=True)
class Item:
    """Has each kind of column. Long padding keeps a row out of the indexes."""

    id: Annotated[int, e2db.PrimaryKey]
    text: Annotated[str | None, e2db.Index] = None
    number: Annotated[int | None, e2db.Index] = None
    secret: Annotated[str | None, e2db.Index, e2db.Encrypted] = None
    plain: int | None = None
    padding: str = ""


@dataclass
class Place:
    """Is nested."""

    city: Annotated[str, e2db.Index]
    floor: int = 0


@dataclass
class Office:
    """Has a nested object, a list, and a field with the name of a method."""

    id: Annotated[int, e2db.PrimaryKey]
    place: Place | None
    tags: list[str]
    count: int = 0


@dataclass
class Blob:
    """A row of any size."""

    id: Annotated[int, e2db.PrimaryKey]
    rank: int
    text: str


def random_item(random: Random, number: int) -> Item:
    """A row whose values are often equal to those of others."""
    values = {name: random.choice([*each, None]) for name, each in DOMAINS.items()}
    return Item(**{**values, "id": number}, padding="x" * random.choice([0, 0, 0, 600]))


def random_condition(random: Random, table, depth: int):
    """A condition, and a function of a row that means the same."""
    kind = random.choice("&|~=") if depth else "="
    if kind == "=":
        name = random.choice(list(DOMAINS))
        condition, holds = random_comparison(random, table[name], DOMAINS[name])
        return condition, lambda row: holds(getattr(row, name))
    (one, first), (other, second) = (
        random_condition(random, table, depth - 1) for _ in "12"
    )
    if kind == "~":
        return ~one, lambda row: not first(row)
    combine = operator.and_ if kind == "&" else operator.or_
    return combine(one, other), lambda row: combine(first(row), second(row))


def random_comparison(random: Random, column, domain):
    """A condition, and a function of a value that means the same."""
    low, high = random.choices(domain, k=2)
    some = random.choices([*domain, None], k=random.randrange(1, 7))
    order = random.choice([operator.lt, operator.le, operator.gt, operator.ge])
    choices = [
        (column == some[0], lambda value: value == some[0]),
        (column != some[0], lambda value: value != some[0]),
        (column.in_(some[1:]), lambda value: value in some[1:]),
        (order(column, low), lambda value: value is not None and order(value, low)),
        (
            column.between(low, high),
            lambda value: value is not None and low <= value <= high,
        ),
    ]
    if domain is TEXTS:
        choices.append(
            (
                column.startswith(low),
                lambda value: value is not None and value.startswith(low),
            )
        )
    return random.choice(choices)


def in_order(rows, order):
    """Sort by pairs of a name and whether it descends, and then by the primary key."""
    for name, descending in reversed([*order, ("id", order[-1][1])]):
        get = operator.attrgetter(name)
        rows = sorted(
            rows,
            key=lambda row, get=get: (get(row) is not None, get(row)),
            reverse=descending,
        )
    return rows


def by_pages(query, size: int) -> list:
    """All rows, by following the cursors."""
    page = query.page(size)
    rows = page.rows
    while page.cursor is not None:
        assert len(page.rows) == size
        page = query.page(size, page.cursor)
        rows = rows + page.rows
    return rows


class Recording(e2db.Blocking):
    """
    Keeps the requests for single ranges, each with the keys in its range and reply.
    """

    def __init__(self) -> None:
        self.ranges = []

    async def call(self, channel, method, fields, seconds, metadata):
        """Call the real etcd."""
        reply = await super().call(channel, method, fields, seconds, metadata)
        if method is methods.RANGE:
            self.ranges.append((fields, reply.count, len(reply.kvs)))
        return reply


@on_each_line
class RandomQueryTests(DatabaseTestCase):
    """Whatever the plan, the result is that of a filter and a sort in Python."""

    def fill(self, line):
        """A table, and its rows by id. Sorting it takes several passes."""
        self.db = self.connect(line, keys=[e2db.generate_key()], max_sort_bytes=12_000)
        table, random = self.db.table(Item), Random(0)
        rows = {number: random_item(random, number) for number in DOMAINS["id"]}
        table.insert_many(rows.values())
        return table, rows

    def check(self, seed: int, table, rows) -> None:
        """Ask one query in all ways."""
        random = Random(seed)
        condition, holds = random_condition(random, table, random.randrange(4))
        order = [
            (name, random.random() < 0.5)
            for name in random.sample(list(DOMAINS), random.choice([0, 1, 1, 2]))
        ]
        query = table.where(condition).order_by(
            *(table[name].desc() if down else table[name] for name, down in order)
        )
        found, expected = query.all(), list(filter(holds, rows))
        about = f"seed {seed}: {query.explain()}"
        self.assertCountEqual(expected, found, about)
        self.assertEqual(in_order(expected, order) if order else found, found, about)
        self.assertEqual(found, by_pages(query, random.randrange(5, 20)), about)
        skip, most = random.randrange(4), random.randrange(8)
        part = query.offset(skip).limit(most)
        self.assertEqual(found[skip:][:most], list(part), about)
        self.assertEqual(
            (len(found), len(found[skip:][:most])), (query.count(), part.count()), about
        )
        self.assertEqual(bool(found[skip:][:most]), part.exists(), about)

    def shrink_limits(self) -> None:
        """Make a small table need windows, splits, and the index of the order."""
        self.patch(scan, "RANGE_KEYS", 4)
        self.patch(scan, "_PAGES_IN_WINDOW", 0)
        self.patch(scan, "_MAX_SORTED_KEYS", 4)
        self.patch(selection, "_FEW_MATCHES", 0)
        self.patch(selection, "_TRIED_FRACTION", 1)

    def test_stored_rows(self, line) -> None:
        """Conditions, orders, limits, counts and pages are right."""
        table, rows = self.fill(line)
        for seed in range(SEEDS):
            self.check(seed, table, rows.values())

    @long
    def test_as_if_large(self, line) -> None:
        """They are also right when read in the ways that suit large tables."""
        self.shrink_limits()
        table, rows = self.fill(line)
        for seed in range(SEEDS // 30):
            self.check(seed, table, rows.values())
        self.check_own_writes(rows, range(SEEDS // 30))

    def test_own_writes(self, line) -> None:
        """In a transaction they include what it has written."""
        _, rows = self.fill(line)
        self.check_own_writes(rows, range(SEEDS, SEEDS * 3 // 2))

    def check_own_writes(self, rows, seeds) -> None:
        """Ask queries between the writes of a transaction."""
        random = Random(1)
        with contextlib.suppress(InterruptedError), self.db.transaction() as tx:
            table = tx.table(Item)
            for seed in seeds:
                saved, deleted = random.sample(DOMAINS["id"][::2], 2)
                rows[saved] = table.save(random_item(random, saved))
                self.assertEqual(
                    rows.pop(deleted, None) is not None, table.delete(deleted)
                )
                self.check(seed, table, rows.values())
            raise InterruptedError


class QueryTests(DatabaseTestCase):
    """Plans, costs and refusals."""

    def setUp(self) -> None:
        """Open a table."""
        super().setUp()
        self.db = self.connect()
        self.users = self.db.table(User)

    def fill(self, count: int):
        """
        Add users whose ids are their ages. Return the table on a recording runtime.
        """
        self.users.insert_many(
            User(0, f"someone-{n:05}", age=n + 1) for n in range(count)
        )
        runtime, options = (
            Recording(),
            {"namespace": self.namespace, "timeout": PATIENCE},
        )
        db = open_database(self.etcd.endpoint, options, runtime, Random(0))
        self.addCleanup(db.close)
        users = db.table(User)
        runtime.ranges.clear()
        return users, runtime.ranges

    def test_explain(self) -> None:
        """Unique values go before other values, and those before ranges."""
        users = self.users
        admin, adult = users.role == "admin", users.age >= 18
        plans = {
            "full scan of User": users,
            "index User.id": users.where(users.id.in_([1, 2])),
            "index User.age": users.where(adult, users.age < 65).order_by(
                users.age.desc()
            ),
            "index User.email": users.order_by(users.email),
            "index User.role": users.where(admin).order_by(users.id),
            "index User.email, then filter": users.where(admin, users.email == "a"),
            "index User.role, then filter, then sort": users.where(
                adult, admin
            ).order_by(users.age),
            "index User.age and index User.role": users.where(~(adult & admin)),
            "full scan of User, then sort": users.order_by(users.age, users.role),
        }
        self.assertEqual(list(plans), [str(each.explain()) for each in plans.values()])

    def test_index_is_used(self) -> None:
        """A range in an index is one call, which returns only the wanted rows."""
        users, ranges = self.fill(300)
        found = users.where(users.age > 100).limit(3).all()
        self.assertEqual([101, 102, 103], [each.age for each in found])
        self.assertEqual([3], [returned for _, _, returned in ranges])

    def test_descending(self) -> None:
        """Etcd is never asked to sort a large range, and no row is lost by that."""
        users, ranges = self.fill(2500)
        query = users.order_by(users.email.desc())
        self.assertEqual(2500, query.first().id)
        self.assertLessEqual(
            max(count for fields, count, _ in ranges if "sort_order" in fields), 1000
        )
        self.assertEqual(list(range(2500, 0, -1)), [each.id for each in query])

    def test_many_values(self) -> None:
        """There may be more values than etcd allows operations."""
        users, _ = self.fill(300)
        query = users.where(users.id.in_(range(0, 1000, 2)))
        self.assertEqual(list(range(2, 301, 2)), [each.id for each in query])
        self.assertEqual(150, query.count())

    def test_loop_at_one_revision(self) -> None:
        """A loop does not see what happens while it runs."""
        self.fill(300)
        rows = iter(self.users)
        next(rows)
        self.users.clear()
        self.assertEqual(299, len(list(rows)))

    def test_compacted_loop(self) -> None:
        """A loop whose revision is gone says so. Pages go on."""
        self.fill(300)
        rows, page = iter(self.users), self.users.page(200)
        next(rows)
        self.etcd.compact()
        self.assert_refused(e2db.Compacted, "read with page()", list, rows)
        self.assertEqual(100, len(self.users.page(200, page.cursor).rows))

    def test_cursor_outlives_its_row(self) -> None:
        """Another connection goes on after a row that was deleted."""
        other, _ = self.fill(3)
        page = self.users.page(2)
        self.users.delete(2)
        self.assertEqual(e2db.Page([other.get(3)], None), other.page(2, page.cursor))

    def test_wrong_cursor(self) -> None:
        """Junk, and the cursor of another order, are refused."""
        users, _ = self.fill(3)
        for cursor in (
            "",
            "é",
            "AAAA",
            7,
            b"x",
            users.order_by(users.age).page(1).cursor,
        ):
            self.assert_refused(
                e2db.UsageError, "begin at the first page", users.page, 1, cursor
            )

    def test_bounded_memory(self) -> None:
        """Neither a loop nor a sort holds a table of 30 MB."""
        blobs = self.connect(max_sort_bytes=4_000_000).table(Blob)
        blobs.insert_many(Blob(n, -n, "x" * 15_000) for n in range(2000))
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        self.assertEqual(2000, sum(1 for _ in blobs))
        ids = [each.id for each in islice(blobs.order_by(blobs.rank), 400)]
        self.assertEqual(list(range(1999, 1599, -1)), ids)
        self.assertLess(tracemalloc.get_traced_memory()[1], 20_000_000)

    @long
    def test_large_rows(self) -> None:
        """A page that is too large for gRPC is read in parts."""
        blobs = self.db.table(Blob)
        blobs.insert_many(Blob(n, n, "x" * 1_400_000) for n in range(60))
        self.assertEqual(list(range(60)), [each.id for each in blobs])

    def test_nested_and_lists(self) -> None:
        """Nested fields are columns, and whole values can be compared."""
        offices = self.db.table(Office)
        oslo = offices.insert(Office(1, Place("Oslo", 3), ["a"], count=2))
        none = offices.insert(Office(2, None, []))
        by_city = offices.where(offices.place.city == "Oslo")
        self.assertEqual(
            (oslo, ("place.city",)), (by_city.one(), by_city.explain().indexes)
        )
        self.assertEqual(
            oslo, offices.where(offices.place.floor > 0, offices["count"] == 2).one()
        )
        self.assertEqual(none, offices.where(offices.tags != ["a"]).one())
        self.assertEqual(none, offices.where(offices.place.in_([None])).one())

    def test_one(self) -> None:
        """None and several are errors."""
        self.assertRaises(e2db.NotFound, self.users.one)
        self.assertIsNone(self.users.first())
        self.fill(2)
        self.assertRaises(e2db.MultipleFound, self.users.one)

    def test_unique_value(self) -> None:
        """The other clauses count too, for a row with a copy in the index or none."""
        users = self.users
        for role in ("small", "large" * 200):
            row = users.insert(User(0, role[:5], role))
            query = users.where(users.email == row.email)
            self.assertEqual([row], query.order_by(users.age.desc()).all())
            self.assertEqual(row, query.where(users.age == 0).one())
            for empty in (query.where(users.age > 0), query.offset(1), query.limit(0)):
                self.assertEqual([], empty.all())

    def test_delete(self) -> None:
        """Order and limit choose the rows to delete."""
        users, _ = self.fill(200)
        self.assertEqual(198, users.order_by(users.age.desc()).limit(198).delete())
        self.assertEqual([1, 2], [each.id for each in users.order_by(users.role)])

    def test_mistakes(self) -> None:
        """Each usual mistake gets its remedy."""
        users, offices = self.users, self.db.table(Office)
        mistakes = {
            "use &, |, ~ and between()": lambda: 1 < users.age < 5,
            "write (a == 1) & (b == 2)": lambda: users.age == 1 & users.id == 2,
            'users["count"]': lambda: offices.where(offices.count == 2),
            "User.age must be int, not str": lambda: users.age > "5",
            "only by == and !=": lambda: users.age > None,
            "exists() or count()": lambda: bool(users.where(users.age == 1)),
            "get()": lambda: 1 in users,
            "lambda n: n + 1": lambda: users.age + 1,
            "where(...).delete()": lambda: users.delete(users.age > 1),
            "needs a list": lambda: users.role.in_("admin"),
            "neither str nor bytes": lambda: users.age.startswith("1"),
            "have no order": lambda: offices.order_by(offices.tags),
            "column of another table": lambda: users.where(offices.id == 1),
            "needs columns": lambda: users.order_by("age"),
            "limit must be a whole number": lambda: users.limit(-1),
            "leave them out": lambda: users.limit(5).page(2),
            "has no field 'agee': use id, email, role, age": lambda: users["agee"],
        }
        for words, mistake in mistakes.items():
            self.assert_refused(e2db.UsageError, words, mistake)
        self.assertFalse(hasattr(users, "agee"))
