"""What e2db's queries return from large tables, and what they ask of etcd for it."""

from __future__ import annotations

import sys
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass
from functools import cache
from inspect import getsource
from itertools import product
from operator import attrgetter
from random import Random
from subprocess import check_output
from typing import Annotated

from e2d import e2db
from e2d.e2db.connections import open_database
from e2d.e2db.kv import scan
from e2d.e2db.queries import selection
from e2d.rpc import methods
from tests.harness.e2db.databases import PATIENCE, DatabaseTestCase, etcd_of
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.nodes.releases import PREVIOUS, old_source
from tests.options import long

ROWS = 12_000


@dataclass(frozen=True)
class Job:
    """A row of a queue."""

    id: Annotated[int, e2db.PrimaryKey]
    state: Annotated[str, e2db.Index]
    created: Annotated[int, e2db.Index]


@dataclass(frozen=True)
class Skewed:
    """A row whose keys lie in crowds, far apart."""

    name: Annotated[str, e2db.PrimaryKey]
    state: Annotated[str, e2db.Index]
    rank: Annotated[int | None, e2db.Index]
    padding: str


JOBS = [Job(n, "done" if n < ROWS * 0.9 else "new", 7 * (n // 3)) for n in range(ROWS)]


class Counting(e2db.Blocking):
    """Adds up the calls, the keys that etcd counted for them, and those it returned."""

    calls = counted = returned = 0

    async def call(self, channel, method, fields, seconds, metadata):
        """Call the real etcd."""
        reply = await super().call(channel, method, fields, seconds, metadata)
        results = [reply] if method is methods.RANGE else []
        if method is methods.TXN:
            results = [response.response_range for response in reply.responses]
        self.calls += 1
        self.counted += sum(result.count for result in results)
        self.returned += sum(len(result.kvs) for result in results)
        return reply


@cache
def queue_on(line) -> str:
    """Store `JOBS` once for all tests that leave them alone. Return the endpoint."""
    endpoint = etcd_of(line).endpoint
    with e2db.connect(endpoint, namespace="queue", timeout=PATIENCE) as db:
        db.table(Job).insert_many(JOBS)
    return endpoint


def by_pages(query, size: int) -> list:
    """All rows, by following the cursors."""
    page = query.page(size)
    rows = page.rows
    while page.cursor is not None:
        page = query.page(size, page.cursor)
        rows += page.rows
    return rows


class WithQueue(DatabaseTestCase):
    """Reads `JOBS`."""

    def open(self, line=None):
        """Open the table on a new connection, whose costs are in ``self.cost``."""
        self.cost = Counting()
        options = {"namespace": "queue", "timeout": PATIENCE}
        db = open_database(queue_on(line or newest()), options, self.cost, Random(0))
        self.addCleanup(db.close)
        jobs = db.table(Job)
        self.reset()
        return jobs

    def reset(self) -> None:
        """Count from now on."""
        self.cost.calls = self.cost.counted = self.cost.returned = 0

    def check_pages(self, line) -> None:
        """No query makes etcd count the rest for each page, which is 60 times all."""
        jobs = self.open(line)
        self.patch(scan, "RANGE_KEYS", 400)
        self.patch(scan, "_MAX_SORTED_KEYS", 400)
        self.patch(scan, "_MAX_PAGE_KEYS", 100)
        done = jobs.where(jobs.state == "done")
        both = jobs.where(jobs.state.in_(["done", "new"]))
        for query, column, rows in (
            (jobs, jobs.id, JOBS),
            (both, jobs.state, JOBS),
            (done, jobs.created, JOBS[:10_800]),
        ):
            for order, step in ((column.asc(), 1), (column.desc(), -1)):
                self.reset()
                self.assertEqual(rows[::step], by_pages(query.order_by(order), 100))
                self.assertLess(self.cost.counted, 25 * ROWS)
                self.assertLess(self.cost.returned, 3 * ROWS)
                self.assertLess(self.cost.calls, 1000)
        for order, step in ((jobs.id.asc(), 1), (jobs.id.desc(), -1)):
            self.reset()
            self.assertEqual(JOBS[::step], list(jobs.order_by(order)))
            self.assertLess(self.cost.counted, 15 * ROWS)


class CostTests(WithQueue):
    """Numbers of calls and keys."""

    def test_pages(self) -> None:
        """Pages and loops take linear time, in both directions."""
        self.check_pages(None)

    def test_early_matches(self) -> None:
        """A queue's query reads a page of the matches, and then its own rows."""
        jobs = self.open()
        query = jobs.where(jobs.state == "done").order_by(jobs.created)
        self.assertEqual(JOBS[:10], query.limit(10).all())
        self.assertEqual(138, self.cost.returned)
        self.assertLess(self.cost.calls, 8)
        self.assertLess(self.cost.counted, ROWS)

    def test_early_matches_descending(self) -> None:
        """The older rows are not even counted."""
        jobs = self.open()
        query = jobs.where(jobs.state == "new").order_by(jobs.created.desc())
        self.assertEqual(JOBS[:-11:-1], query.limit(10).all())
        self.assertLess(self.cost.returned, 200)
        self.assertLess(self.cost.counted, ROWS)

    def test_late_matches(self) -> None:
        """If they come late, it reads not many more rows than match."""
        jobs = self.open()
        query = jobs.where(jobs.state == "new").order_by(jobs.created)
        self.assertEqual(JOBS[10_800:10_810], query.limit(10).all())
        self.assertLess(self.cost.returned, 1.4 * 1200)

    def test_few_matches_of_many(self) -> None:
        """Etcd does not count a far larger index, even for a new connection."""
        self.patch(selection, "_FEW_MATCHES", 10)
        for rows, order in ((JOBS[-99:], "asc"), (JOBS[98::-1], "desc")):
            jobs = self.open()
            query = jobs.where(jobs.created.in_({job.created for job in rows}))
            self.assertEqual(rows[0], query.order_by(getattr(jobs.id, order)()).first())
            self.assertLess(self.cost.counted, ROWS / 4)

    def test_values_descending(self) -> None:
        """A list of values does not take a call for each."""
        jobs = self.open()
        query = jobs.where(jobs.id.in_(range(0, ROWS, 10))).order_by(jobs.id.desc())
        self.assertEqual(JOBS[::10][::-1], query.all())
        self.assertLess(self.cost.calls, 25)

    def test_exists(self) -> None:
        """It reads one row, whatever the order."""
        jobs = self.open()
        query = jobs.where(jobs.state == "new").order_by(jobs.created.desc())
        self.assertTrue(query.exists())
        self.assertEqual((1, 1), (self.cost.calls, self.cost.returned))

    def test_hints(self) -> None:
        """A cursor's numbers may be missing, as in 1.6, or forged."""
        jobs = self.open()
        query = jobs.where(jobs.state == "new").order_by(jobs.created.desc())
        position = urlsafe_b64decode(query.page(1199).cursor + "==")
        for hints in (b"", b'"0.0', b'"0.1', b'"9999.999999999', b'"-1.1'):
            self.reset()
            cursor = urlsafe_b64encode(position + hints).decode()
            self.assertEqual([JOBS[10_800]], query.page(2, cursor).rows)
            self.assertLess(self.cost.returned, 2 * 1200)


_PAGES_OF_RELEASE = """
import sys
from dataclasses import dataclass
from typing import Annotated
from e2d import e2db
{job}
with e2db.connect(sys.argv[1], namespace="queue", timeout=60) as db:
    jobs = db.table(Job)
    for text, cursor in zip(sys.argv[2::2], sys.argv[3::2]):
        page = eval(text).page(2, cursor)
        print(*(job.id for job in page.rows), page.cursor)
"""


class UpgradeTests(WithQueue):
    """An application is upgraded one process at a time."""

    def test_cursors(self) -> None:
        """The last release goes on from a cursor with hints, and hands back its own."""
        jobs = self.open()
        queries = {
            f"jobs{where}.order_by(jobs.{name}.{order}())": rows[::step]
            for where, name, rows in (
                ("", "id", JOBS),
                ("", "created", JOBS),
                (".where(jobs.state == 'done')", "created", JOBS[:10_800]),
            )
            for order, step in (("asc", 1), ("desc", -1))
        }
        program = _PAGES_OF_RELEASE.format(job=getsource(Job))
        command = [sys.executable, "-c", program, queue_on(newest())]
        ours = [eval(text, {"jobs": jobs}) for text in queries]  # noqa: S307 - our own
        for text, query in zip(queries, ours, strict=True):
            cursor = query.page(100).cursor
            self.assertIn(b'"', urlsafe_b64decode(cursor + "==")[6:], text)
            command += [text, cursor]
        lines = check_output(command, cwd=old_source(PREVIOUS), text=True).splitlines()
        for line, query, rows in zip(lines, ours, queries.values(), strict=True):
            *ids, cursor = line.split()
            self.assertEqual([str(job.id) for job in rows[100:102]], ids)
            self.assertEqual(rows[102:104], query.page(2, cursor).rows)


@on_each_line
class LineTests(WithQueue):
    """Each version of etcd."""

    @long
    def test_pages(self, line) -> None:
        """Pages and loops take linear time, in both directions."""
        self.check_pages(line)


class TwoIndexTests(DatabaseTestCase):
    """The index of the order changes nothing but the cost."""

    def setUp(self) -> None:
        """Make a small queue count as large. Only its first job does not match."""
        super().setUp()
        self.patch(selection, "_FEW_MATCHES", 0)
        self.db = self.connect()
        self.jobs = self.db.table(Job)
        self.jobs.insert_many([Job(0, "running", 0), *JOBS[1:40]])

    def first(self, jobs) -> Job:
        """The query of a queue."""
        return jobs.where(jobs.state == "done").order_by(jobs.created).first()

    def commit_after(self, change) -> None:
        """Read the first job, let another writer in, and commit."""
        with self.db.transaction() as tx:
            self.first(tx.table(Job))
            change()
            tx.counter("a").add()

    def test_conflicts(self) -> None:
        """A row that was only passed is no conflict, but one that now matches is."""
        self.commit_after(lambda: self.jobs.update(0, state="failed"))
        for change in (
            lambda: self.jobs.update(0, state="done"),
            lambda: self.jobs.delete(0),
        ):
            self.assertRaises(e2db.Conflict, self.commit_after, change)

    def test_damaged_row(self) -> None:
        """A damaged row that does not match is no error."""
        keys = self.etcd.items(self.prefix + b"tables/Job/index/")
        self.etcd.put(min(key for key in keys if b"/created/" in key), b"{")
        self.assertEqual(JOBS[1], self.first(self.jobs))


def skewed_rows(random: Random, count: int) -> list[Skewed]:
    """Rows whose states mostly follow their ranks. Some are too large for copies."""
    stems = ["", "a", "a" * 40, "a" * 600, "a#", "é", "\U0010ffff"]
    weights = [random.random() ** 4 for _ in stems]
    rows = {}
    for number in range(count):
        end = random.choice([str(number), f"{number:09}", random.randbytes(8).hex()])
        name = random.choices(stems, weights)[0] + end
        rank = random.choice([None, 0, number, number, number, -(9 ** (number % 60))])
        state = "abc"[3 * number // count if random.random() < 0.9 else 0]
        rows[name] = Skewed(name, state, rank, "x" * 600 * (number % 500 == 0))
    return list(rows.values())


@on_each_line
class SkewTests(DatabaseTestCase):
    """Whatever the distances between keys, the result is that of a sort in Python."""

    @long
    def test_random_tables(self, line) -> None:
        """Loops, pages and limits are right, in both directions."""
        db = self.connect(line)
        for seed in range(2):
            random = Random(seed)
            table = db.table(Skewed, name=f"Skewed{seed}")
            rows = sorted(skewed_rows(random, 6000), key=attrgetter("name"))
            table.insert_many(rows)
            for states, name, step in product(
                (None, "a", "c", "bc"), ("name", "rank", "state"), (1, -1)
            ):
                query = table.where(table.state.in_([*states])) if states else table
                query = query.order_by(table[name].desc() if step < 0 else table[name])
                get = attrgetter(name)
                wanted = sorted(
                    (row for row in rows if row.state in (states or "abc")),
                    key=lambda row, get=get: (get(row) is not None, get(row) or 0),
                )[::step]
                skip, size = random.randrange(50), random.randrange(50, 300)
                about = f"seed {seed}: {states} by {name}, {step}"
                self.assertTrue(wanted == list(query), about)
                self.assertTrue(wanted == by_pages(query, size), about)
                part = query.offset(skip).limit(size)
                self.assertTrue(wanted[skip:][:size] == part.all(), about)
