"""
Each shape of e2db's queries, in both directions, beside raw requests.

The peer gets as many rows with the fewest range requests on the same client, and only
parses their JSON. For pages it first lists the keys, and then asks for exactly each
page. It always reads upwards. Quick cases and their peers are repeated.

Etcd counts all keys of a range, whatever the limit. So the job of a query with a limit
grows with the table too, though by far less than a microsecond for each row.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import batched
from operator import attrgetter
from random import Random
from typing import Annotated, Any

from attrs import frozen

from e2d import e2db
from e2d.e2db.kv.ranges import prefixed
from e2d.e2db.models.ordering import TERMINATOR, of_integer
from e2d.rpc import methods
from e2d.rpc.channel import GrpcChannel, open_channel
from e2d.rpc.methods import Fields
from growth_parts.frame import FACTOR, Case, Options, Scene
from tests.harness.etcd.etcds import Etcds
from tests.harness.etcd.lines import newest

LIMIT, PAGE, REPEATS = 10, 100, 20
RAW_KEYS = 20_000
TXN_OPS = 128
FIRST_TIME = 1_800_000_000_000


@dataclass
class Job:
    """The oldest tenth has failed, the newest is pending, and the rest is done."""

    id: Annotated[int, e2db.PrimaryKey]
    state: Annotated[str, e2db.Index]
    created: Annotated[int, e2db.Index]
    token: Annotated[str, e2db.Unique]
    group: Annotated[int, e2db.Index]
    plain: int
    text: str


type Jobs = e2db.Table[Job]
type Query = e2db.Query[Job]


@frozen
class Table:
    """A table on an etcd of its own, and its rows."""

    jobs: Jobs
    rows: Sequence[Job]
    channel: GrpcChannel
    generation: bytes
    pid: int

    def servers(self) -> list[int]:
        """Etcd."""
        return [self.pid]

    def prefix(self, index: str) -> bytes:
        """The keys of an index, or of the rows for ``id``."""
        kind, name = (b"rows", "") if index == "id" else (b"index", f"{index}/")
        return b"/e2db/default/tables/Job/%s/%s/%s" % (
            kind,
            self.generation,
            name.encode(),
        )

    def call(self, index: str, **fields: object) -> Any:  # noqa: ANN401 - etcd's reply
        """Make a request about an index."""
        start, end = prefixed(self.prefix(index))
        request = {"key": start, "range_end": end, **fields}
        return self.channel.call_blocking(methods.RANGE, request, 300, ())

    def read(self, index: str, count: int) -> None:
        """Read so many rows from the start of an index, in very large pages."""
        start = self.prefix(index)
        while count:
            entries = self.call(index, key=start, limit=min(count, RAW_KEYS)).kvs
            self.parse(entries)
            start = entries[-1].key + b"\0"
            count -= len(entries)

    def read_pages(self, index: str, count: int) -> None:
        """Read so many rows from the start of an index, one page at a time."""
        keys = self.call(index, limit=count, keys_only=True).kvs
        for page in batched(keys, PAGE):
            end = page[-1].key + b"\0"
            self.parse(self.call(index, key=page[0].key, range_end=end).kvs)

    def parse(self, entries: Sequence[Any]) -> None:
        """Parse the rows of entries. Large rows are read first."""
        if not entries[0].value:
            self.get([entry.key.partition(TERMINATOR)[2] for entry in entries])
            return
        for entry in entries:
            json.loads(entry.value)

    def get(self, ids: Sequence[bytes]) -> None:
        """Read rows by their encoded primary keys."""
        rows = self.prefix("id")
        for part in batched(ids, TXN_OPS):
            gets = [{"request_range": {"key": rows + row_id}} for row_id in part]
            request: Fields = {"success": gets}
            reply = self.channel.call_blocking(methods.TXN, request, 300, ())
            for response in reply.responses:
                json.loads(response.response_range.kvs[0].value)


@contextmanager
def build(size: int, options: Options) -> Iterator[Table]:
    """Start the newest etcd of ``E2D_ETCD_LINES``, and fill a table."""
    random = Random(0)
    states = ["failed", *["done"] * 8, "pending"]
    rows = [
        Job(
            id=number,
            state=states[number * 10 // size],
            created=FIRST_TIME + 37 * number,
            token=random.randbytes(16).hex(),
            group=number % max(1, size // options.fanout),
            plain=random.randrange(size),
            text="x" * options.value_bytes,
        )
        for number in range(size)
    ]
    etcds = Etcds(newest())
    try:
        etcds.found(1)
        (node,) = etcds.nodes
        channel = open_channel(node.client.host, node.client.port)
        with e2db.connect(str(node.client), timeout=options.patience) as db:
            jobs = db.table(Job)
            jobs.insert_many(rows)
            key = {"key": b"/e2db/default/tables/Job/schema"}
            schema = channel.call_blocking(methods.RANGE, key, 300, ()).kvs[0].value
            generation = json.loads(schema)["generation"].encode()
            assert node.process is not None
            yield Table(jobs, rows, channel, generation, node.process.pid)
        channel.close()
    finally:
        etcds.close()


@frozen
class Shape:
    """
    A query without its direction.

    :param holds: what ``where`` means for a row.
    :param reads: the share of the table that must be read for all matches.
    """

    name: str
    order: str
    where: Callable[[Jobs], Sequence[e2db.Condition]] = lambda _: ()
    holds: Callable[[Job], bool] = lambda _: True
    reads: float = 1

    def query(self, table: Table, *, down: bool) -> Query:
        """The query in one direction."""
        column = table.jobs[self.order]
        found = table.jobs.where(*self.where(table.jobs))
        return found.order_by(column.desc() if down else column)

    def rows(self, table: Table, *, down: bool) -> list[Job]:
        """Its result, by Python alone."""
        found = filter(self.holds, table.rows)
        return sorted(found, key=attrgetter(self.order, "id"), reverse=down)


def in_state(state: str, order: str, reads: float) -> Shape:
    """The jobs in one state."""
    return Shape(
        f"{state} by {order}",
        order,
        lambda jobs: [jobs.state == state],
        lambda job: job.state == state,
        reads,
    )


INDEXED = [
    Shape("by id", "id"),
    Shape("by time", "created"),
    Shape("by random token", "token"),
    Shape("by state", "state"),
    Shape("by group", "group"),
    in_state("done", "id", 0.8),
    Shape(
        "range of times",
        "created",
        lambda jobs: [jobs.created > FIRST_TIME],
        lambda job: job.created > FIRST_TIME,
    ),
    Shape(
        "two states",
        "state",
        lambda jobs: [jobs.state.in_(["done", "failed"])],
        lambda job: job.state != "pending",
    ),
    Shape("filter", "id", lambda jobs: [jobs.plain != 0], lambda job: job.plain != 0),
    in_state("done", "token", 0.8),
]
"""Shapes whose first rows are among the first of an index."""

SORTED = [
    in_state("failed", "created", 0.1),
    in_state("pending", "created", 0.1),
    Shape("by no index", "plain"),
    Shape(
        "either index",
        "plain",
        lambda jobs: [(jobs.state == "failed") | (jobs.group == 0)],
        lambda job: job.state == "failed" or job.group == 0,
        0.1,
    ),
]
"""Shapes that read all matches, in at least one direction."""


def by_pages(query: Query) -> list[Job]:
    """All rows, by following the cursors."""
    page = query.page(PAGE)
    rows = page.rows
    while page.cursor is not None:
        page = query.page(PAGE, page.cursor)
        rows += page.rows
    return rows


def repeated[R](call: Callable[[Table], R]) -> Callable[[Table], R]:
    """Make a quick call take long enough for the kernel's clock."""
    return lambda table: [call(table) for _ in range(REPEATS)][-1]


def cases_of(shape: Shape, *, down: bool) -> Iterator[Case[Table]]:
    """The ways to read a query."""
    query, rows = partial(shape.query, down=down), partial(shape.rows, down=down)
    name = f"{shape.name}, {'down' if down else 'up'}"
    index = "id" if shape.order == "plain" else shape.order

    def read_all(table: Table) -> None:
        table.read(index, int(shape.reads * len(table.rows)))

    def read_pages(table: Table) -> None:
        table.read_pages(index, int(shape.reads * len(table.rows)))

    def first(table: Table) -> list[Job]:
        return query(table).limit(LIMIT).all()

    def is_first(table: Table, found: object) -> bool:
        return found == rows(table)[:LIMIT]

    def is_all(table: Table, found: object) -> bool:
        return found == rows(table)

    case = partial(Case[Table], peer=read_all, peer_name="raw")
    yield case(f"{name}: loop", lambda table: list(query(table)), is_all)
    if shape.order != "plain":  # or each page sorts all rows, as the manual says
        yield case(
            f"{name}: pages",
            lambda table: by_pages(query(table)),
            is_all,
            peer=read_pages,
        )
    if shape in SORTED:
        yield case(f"{name}: limit", first, is_first)
    else:
        peer = repeated(lambda table: table.read(index, LIMIT))
        yield case(f"{name}: limit", repeated(first), is_first, peer=peer)


def many_ids(*, down: bool) -> Case[Table]:
    """Each tenth row, by a list of primary keys."""

    def run(table: Table) -> list[Job]:
        jobs = table.jobs
        found = jobs.where(jobs.id.in_(range(0, len(table.rows), 10)))
        return found.order_by(jobs.id.desc() if down else jobs.id).all()

    return Case(
        f"list of ids, {'down' if down else 'up'}",
        run,
        lambda table, found: found == table.rows[::10][:: -1 if down else 1],
        peer=lambda table: table.get(
            [of_integer(job.id) + TERMINATOR for job in table.rows[::10]]
        ),
        peer_name="raw",
    )


def quick(
    name: str,
    run: Callable[[Jobs], object],
    result: Callable[[Table], object],
    peer: Callable[[Table], object],
    job: int = FACTOR,
) -> Case[Table]:
    """A query that has no direction."""
    return Case(
        name,
        repeated(lambda table: run(table.jobs)),
        lambda table, found: found == result(table),
        job=job,
        peer=repeated(peer),
        peer_name="raw",
    )


def get_first(table: Table) -> None:
    """Read one row by its key."""
    table.get([of_integer(0) + TERMINATOR])


CASES = [
    quick("get", lambda jobs: jobs.get(0), lambda table: table.rows[0], get_first, 1),
    quick(
        "unique value",
        lambda jobs: jobs.where(jobs.token == Random(0).randbytes(16).hex()).one(),
        lambda table: table.rows[0],
        get_first,
        1,
    ),
    quick(
        "count",
        lambda jobs: jobs.count(),
        lambda table: len(table.rows),
        lambda table: table.call("id", count_only=True),
    ),
    quick(
        "exists",
        lambda jobs: jobs.where(jobs.state == "done").exists(),
        lambda _: True,
        lambda table: table.read("state", 1),
    ),
    *(many_ids(down=down) for down in (False, True)),
    *(
        case
        for shape in INDEXED + SORTED
        for down in (False, True)
        for case in cases_of(shape, down=down)
    ),
]

SCENES = [Scene("e2db", "rows", 20, 10_000, build, CASES)]
