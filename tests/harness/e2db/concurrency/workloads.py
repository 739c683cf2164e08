"""Random steps for a store. There are few keys and names, so that they collide."""

from __future__ import annotations

from functools import partial
from operator import methodcaller
from random import Random

from attrs import frozen

from tests.harness.e2db.concurrency.stores import QUERIES, Player


@frozen(kw_only=True)
class Workload:
    """
    What the clients do.

    :param alone: the kinds of steps outside transactions.
    :param together: those in transactions.
    :param locked: the share of the operations that hold a lock.
    :param rewrites: the share that migrate the table or rotate its key.
    """

    alone: tuple[str, ...]
    together: tuple[str, ...]
    locked: float = 0
    rewrites: float = 0


_WRITES = ("insert", "insert key", "rename", "increment", "save", "delete")
_READS = ("get", "select", "count")
_ALL = (*_WRITES, *_READS, "add")
_COMPOUND = ("transfer", "write skew", "phantom", "delete all")

WORKLOADS = {
    "rows": Workload(alone=_WRITES, together=(*_WRITES, "get")),
    "transfers": Workload(alone=("add", "increment"), together=("transfer", "add")),
    "queries": Workload(
        alone=("insert", "delete", "increment"),
        together=("write skew", "phantom", "select", "count", "add"),
    ),
    "locks": Workload(alone=("add", "save"), together=("transfer",), locked=0.6),
    "rewrites": Workload(alone=_ALL, together=_ALL, rewrites=0.15),
    "everything": Workload(
        alone=_ALL, together=_ALL + _COMPOUND, locked=0.1, rewrites=0.05
    ),
}


def make_step(kind: str, random: Random):
    """A function that takes a store, and does the same at each attempt."""
    key, name = random.randint(1, 7), random.choice([*"abcdef", None, None])
    values = (name, random.randrange(3), "x" * random.choice((0, 0, 600)))
    query = (random.choice(list(QUERIES)), random.randrange(3))
    return {
        "insert": methodcaller("insert", Player(0, *values)),
        "insert key": methodcaller("insert", Player(key, *values)),
        "save": methodcaller("save", Player(key, *values)),
        "rename": methodcaller("update", key, name=name, notes=values[2]),
        "increment": methodcaller("update", key, coins=lambda n: n + 1),
        "delete": methodcaller("delete", key),
        "get": methodcaller("get", key),
        "select": methodcaller("select", *query),
        "count": methodcaller("count", *query),
        "delete all": methodcaller("delete_all", *query),
        "add": methodcaller("add", key),
        "transfer": partial(_transfer, key),
        "write skew": partial(_delete_unless_last, query, key),
        "phantom": partial(_insert_if_few, query, Player(0, *values)),
    }[kind]


async def _transfer(key, store):
    player = await store.get(key)
    if player is None or not player.coins:
        return None
    await store.update(key, coins=player.coins - 1)
    return await store.deposit(1)


async def _delete_unless_last(query, place, store):
    rows = await store.select(*query)
    if len(rows) > 1:
        await store.delete(rows[place % len(rows)].id)
    return rows


async def _insert_if_few(query, row, store):
    found = await store.count(*query)
    return found, found < 3 and await store.insert(row)
