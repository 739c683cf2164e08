"""
e2db beside raw requests through the same client, and beside ``etcd3`` used by hand.

Both peers keep the keys that e2db keeps: a counter, the row, and a copy of it in three
indexes. They compare only the counter and the unique value. They check no types and
make no objects, and the raw reads do not even parse the values. The three take turns on
one etcd with its default flags. Aims: inserts and reads by a unique index at 0.7 of the
raw rate, and 100 rows of a large table by index in twice the time of the raw range.

Rows that are too large for copies in the indexes are measured too. The peers read them
with one range of the index, and one transaction for the rows.

``python benchmarks/e2db.py [ROWS]``. The last line is JSON.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from statistics import median
from time import perf_counter
from typing import Annotated

import etcd3
from start import argument

from e2d import e2db
from e2d.e2db.kv.ranges import prefixed
from e2d.e2db.models.ordering import TERMINATOR, of_integer
from e2d.model import Address
from e2d.rpc import methods
from e2d.rpc.channel import open_channel
from e2d.rpc.methods import Fields, Method, Reply

__all__: list[str] = []

ROWS, FOUND = 1_000_000, 100
LARGE_ROWS = 20_000
ROUNDS, CALLS = 30, 100


@dataclass
class User:
    """The model of the manual."""

    id: Annotated[int, e2db.PrimaryKey(auto=True)]
    email: Annotated[str, e2db.Unique]
    role: Annotated[str, e2db.Index]
    age: Annotated[int, e2db.Index]


@dataclass
class LargeUser(User):
    """Too large for copies in the indexes."""

    notes: str = "x" * 2000


def row_key(entry: bytes) -> bytes:
    """The key of the row that an entry of e2db's index of ages stands for."""
    generation, _, rest = entry.partition(b"age/")
    return generation.replace(b"/index/", b"/rows/") + rest.partition(TERMINATOR)[2]


def email(number: int) -> str:
    """The unique value of a row."""
    return f"user{number}@example.org"


def keys_of(prefix: str, number: int) -> dict[bytes, bytes]:
    """What a peer writes for a row: first the counter, then the unique index."""
    row = json.dumps({"id": number, "email": email(number), "role": "user", "age": 41})
    names = (
        f"email/{email(number)}",
        f"rows/{number}",
        f"role/user/{number}",
        f"age/41/{number}",
    )
    values = {"last-id": str(number)} | dict.fromkeys(names, row)
    return {
        f"{prefix}/{name}".encode(): value.encode() for name, value in values.items()
    }


class Raw:
    """Requests on the channel that e2db uses."""

    def __init__(self, address: Address) -> None:
        self._channel = open_channel(address.host, address.port)

    def call(self, method: Method, fields: Fields) -> Reply:
        """Make one."""
        return self._channel.call_blocking(method, fields, 60, ())

    def insert(self, number: int) -> None:
        """One transaction."""
        keys = keys_of("/raw", number)
        counter, unique, *_ = keys
        compare = [{"key": counter, "version": number}, {"key": unique, "version": 0}]
        success = [
            {"request_put": {"key": key, "value": value}} for key, value in keys.items()
        ]
        assert self.call(
            methods.TXN, {"compare": compare, "success": success}
        ).succeeded

    def read(self, number: int) -> None:
        """One key."""
        assert (
            self.call(methods.RANGE, {"key": f"/raw/email/{email(number)}".encode()})
            .kvs[0]
            .value
        )

    def find(self, prefix: bytes) -> int:
        """One range, and the rows if it has no copies."""
        reply = self.call(
            methods.RANGE, {"key": prefix, "range_end": prefixed(prefix)[1]}
        )
        if reply.kvs[0].value:
            return len([each.value for each in reply.kvs])
        gets = [{"request_range": {"key": row_key(each.key)}} for each in reply.kvs]
        found = self.call(methods.TXN, {"success": gets}).responses
        return len([each.response_range.kvs[0].value for each in found])


class ByHand:
    """The methods of ``etcd3``, and JSON."""

    def __init__(self, address: Address) -> None:
        self._client = etcd3.client(
            address.host,
            address.port,
            timeout=60,
            grpc_options=[("grpc.enable_http_proxy", 0)],
        )

    def insert(self, number: int) -> None:
        """One transaction."""
        keys, make = keys_of("/etcd3", number), self._client.transactions
        counter, unique, *_ = keys
        compare = [make.version(counter) == number, make.version(unique) == 0]
        assert self._client.transaction(
            compare, [make.put(*each) for each in keys.items()], []
        )[0]

    def read(self, number: int) -> None:
        """One key."""
        assert json.loads(self._client.get(f"/etcd3/email/{email(number)}")[0])

    def find(self, prefix: bytes) -> int:
        """One range, and the rows if it has no copies."""
        client = self._client
        found = list(client.get_prefix(prefix))
        if not found[0][0]:
            gets = [client.transactions.get(row_key(each.key)) for _, each in found]
            found = [row for (row,) in client.transaction([], gets, [])[1]]
        return len([json.loads(value) for value, _ in found])


@contextmanager
def running_etcd() -> Iterator[Address]:
    """One member of the newest line, which syncs its log to the disk."""
    sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
    from tests.harness.etcd.etcds import Etcds  # noqa: PLC0415 - after the path is set
    from tests.harness.etcd.lines import newest  # noqa: PLC0415 - likewise

    etcds = Etcds(newest())
    peer = etcds.new_peer_url()
    node = etcds.prepare("n1", {"n1": peer}, peer, "new")
    node.arguments.remove("--unsafe-no-fsync")
    node.start()
    try:
        yield node.client
    finally:
        etcds.close()


def compare(
    title: str, peers: Mapping[str, Callable[[int], object]]
) -> dict[str, float]:
    """Calls a second, and e2db's ratios to the others: medians of the rounds."""
    rates: dict[str, list[float]] = {name: [] for name in peers}
    random = Random(0)
    for turn in range(ROUNDS):
        for name in random.sample(list(peers), len(peers)):
            began = perf_counter()
            for number in range(turn * CALLS, (turn + 1) * CALLS):
                peers[name](number)
            rates[name].append(CALLS / (perf_counter() - began))
    result: dict[str, float] = {
        name: round(median(each)) for name, each in rates.items()
    }
    for name in ("raw", "etcd3"):
        pairs = zip(rates["e2db"], rates[name], strict=True)
        result[f"e2db/{name}"] = round(
            median(ours / theirs for ours, theirs in pairs), 2
        )
    print(
        f"{title:34}",
        *(f"{name} {value:<6}" for name, value in result.items()),
        flush=True,
    )
    return result


def compare_ranges(
    db: e2db.Database, raw: Raw, by_hand: ByHand, model: type[User], rows: int
) -> dict[str, float]:
    """Fill a table in which each age has 100 rows, and read those of random ages."""
    name = f"Many{model.__name__}s"
    users, ages = db.table(model, name=name), max(1, rows // FOUND)
    began = perf_counter()
    users.insert_many(model(0, email(n), "user", n % ages) for n in range(ages * FOUND))
    print(f"insert_many: {ages * FOUND / (perf_counter() - began):.0f} rows a second")
    table = f"/e2db/default/tables/{name}/".encode()
    schema = json.loads(
        raw.call(methods.RANGE, {"key": table + b"schema"}).kvs[0].value
    )
    index = b"%sindex/%s/age/" % (table, schema["generation"].encode())
    random = Random(0)

    def read(find: Callable[[int], int], _number: int) -> None:
        assert find(random.randrange(ages)) == FOUND

    return compare(
        f"{FOUND} of {ages * FOUND} {model.__name__}s, a second",
        {
            "e2db": partial(read, lambda age: len(users.where(users.age == age).all())),
            "raw": partial(read, lambda age: raw.find(index + of_integer(age))),
            "etcd3": partial(read, lambda age: by_hand.find(index + of_integer(age))),
        },
    )


def main() -> None:
    """Measure, and say whether the aims are met."""
    rows = argument(__doc__, "rows", ROWS, "in the large table")
    with running_etcd() as address, e2db.connect(str(address)) as db:
        users, raw, by_hand = db.table(User), Raw(address), ByHand(address)
        inserts = compare(
            "inserts a second",
            {
                "e2db": lambda n: users.insert(User(0, email(n), "user", 41)),
                "raw": raw.insert,
                "etcd3": by_hand.insert,
            },
        )
        reads = compare(
            "indexed reads a second",
            {
                "e2db": lambda n: users.where(users.email == email(n)).one(),
                "raw": raw.read,
                "etcd3": by_hand.read,
            },
        )
        large = compare_ranges(db, raw, by_hand, LargeUser, min(rows, LARGE_ROWS))
        ranges = compare_ranges(db, raw, by_hand, User, rows)
    aims = ((inserts, 0.7), (reads, 0.7), (ranges, 0.5))
    met = all(result["e2db/raw"] >= aim for result, aim in aims)
    results = {"inserts": inserts, "reads": reads, "ranges": ranges, "large": large}
    print(json.dumps({**results, "met": met}))


if __name__ == "__main__":
    main()
