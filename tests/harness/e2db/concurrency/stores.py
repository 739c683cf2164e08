"""The same operations on e2db and on dicts, so that one program runs on both."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Annotated

from e2d import e2db
from tests.harness.e2db.concurrency.audit import AuditedTable, below
from tests.harness.e2db.databases import RawEtcd


@dataclass(frozen=True)
class Player:
    """Its notes decide whether the indexes have a copy of it."""

    id: Annotated[int, e2db.PrimaryKey(auto=True)]
    name: Annotated[str | None, e2db.Unique]
    coins: Annotated[int, e2db.Index] = 0
    notes: str = field(default="", repr=False)


@dataclass(frozen=True)
class Bank:
    """The other side of a transfer. There is one, with key 1."""

    id: Annotated[int, e2db.PrimaryKey]
    coins: Annotated[int, e2db.Index] = 0


def _richest_first(rows):
    return sorted(rows, key=lambda row: (row.coins, row.id), reverse=True)


QUERIES = {
    "index": (
        lambda table, n: table.where(table.coins == n).order_by(table.id),
        lambda rows, n: [row for row in rows if row.coins == n],
    ),
    "unique": (
        lambda table, n: table.where(table.name == "abc"[n]),
        lambda rows, n: [row for row in rows if row.name == "abc"[n]],
    ),
    "range": (
        lambda table, n: table.where(table.coins >= n).order_by(table.id),
        lambda rows, n: [row for row in rows if row.coins >= n],
    ),
    "two indexes": (
        lambda table, n: table.where((table.coins == n) | (table.name == "a")).order_by(
            table.id
        ),
        lambda rows, n: [row for row in rows if row.coins == n or row.name == "a"],
    ),
    "full scan": (
        lambda table, _: table.where(table.notes == ""),
        lambda rows, _: [row for row in rows if not row.notes],
    ),
    "descending": (
        lambda table, n: table.order_by(table.coins.desc()).limit(n + 1),
        lambda rows, n: _richest_first(rows)[: n + 1],
    ),
    "limit": (
        lambda table, n: table.order_by(table.id).offset(n).limit(1),
        lambda rows, n: rows[n : n + 1],
    ),
}
"""Each for a table, and for a list of rows in the order of their keys."""


class RealStore:
    """
    Operations on e2db, with a runtime whose results are awaited.

    :ivar keys: the automatic keys that it has got.
    """

    def __init__(self, scope, players, banks) -> None:
        self.players, self._banks = players, banks
        self.get, self.save, self.delete = players.get, players.save, players.delete
        self.update, self.clear = players.update, players.clear
        self.add = scope.counter("counter").add
        self.keys = []

    def within(self, scope) -> RealStore:
        """The same tables in a transaction."""
        return RealStore(scope, scope.table(self.players), scope.table(self._banks))

    async def insert(self, row):
        """Add a player."""
        stored = await self.players.insert(row)
        if not row.id:
            self.keys.append(stored.id)
        return stored

    async def select(self, query, number):
        """The rows of one of the queries."""
        return await QUERIES[query][0](self.players, number).all()

    async def count(self, query, number):
        """The number of those rows."""
        return await QUERIES[query][0](self.players, number).count()

    async def delete_all(self, query, number):
        """Delete those rows."""
        return await QUERIES[query][0](self.players, number).delete()

    async def deposit(self, amount):
        """Give coins to the bank."""
        return (await self._banks.update(1, coins=lambda n: n + amount)).coins


@dataclass
class DictStore:
    """
    What `RealStore` should do.

    :param keys: the next automatic keys. E2db chooses them, since it may leave gaps.
    """

    players: dict[int, Player] = field(default_factory=dict)
    last_id: int = 0
    bank: int = 0
    counter: int = 0
    keys: list[int] = field(default_factory=list, compare=False)

    def copy(self, keys: Iterable[int] = ()) -> DictStore:
        """One to change."""
        return replace(self, players={**self.players}, keys=list(keys))

    async def get(self, key):
        """The player with a key."""
        return self.players.get(key)

    async def insert(self, row):
        """Add a player. An automatic key must be greater than all before."""
        if row.id in self.players:
            raise e2db.UniqueViolation("id")
        self._check_name(row)
        if not row.id:
            key = self.keys.pop(0) if self.keys else 0
            row = replace(row, id=max(key, self.last_id + 1))
        return await self.save(row)

    async def save(self, row):
        """Add or replace a player that has a key."""
        self._check_name(row)
        self.players[row.id] = row
        self.last_id = max(self.last_id, row.id)
        return row

    async def update(self, key, **changes):
        """Change a player."""
        if (row := self.players.get(key)) is None:
            raise e2db.NotFound(key)
        for name, new in changes.items():
            row = replace(
                row, **{name: new(getattr(row, name)) if callable(new) else new}
            )
        return await self.save(row)

    async def delete(self, key):
        """Remove a player."""
        return self.players.pop(key, None) is not None

    async def clear(self):
        """Remove all players."""
        self.players.clear()

    async def select(self, query, number):
        """The rows of one of the queries."""
        rows = [self.players[key] for key in sorted(self.players)]
        return QUERIES[query][1](rows, number)

    async def count(self, query, number):
        """The number of those rows."""
        return len(await self.select(query, number))

    async def delete_all(self, query, number):
        """Delete those rows."""
        return sum(
            [await self.delete(row.id) for row in await self.select(query, number)]
        )

    async def deposit(self, amount):
        """Give coins to the bank."""
        self.bank += amount
        return self.bank

    async def add(self, amount):
        """Add to the counter."""
        self.counter += amount
        return self.counter

    def _check_name(self, row) -> None:
        taken = {each.name for each in self.players.values() if each.id != row.id}
        if row.name in taken - {None}:
            raise e2db.UniqueViolation("name")


async def outcome_of(step, store) -> object:
    """The result of a step, or the class of an error that depends on the rows."""
    try:
        return await step(store)
    except (e2db.NotFound, e2db.UniqueViolation) as error:
        return type(error)


def read_store(etcd: RawEtcd, prefix: bytes) -> tuple[DictStore, AuditedTable]:
    """What etcd holds, and its table of players, after an audit."""
    items = below(etcd.items(prefix), prefix)
    players = AuditedTable(items, "Player")
    store = DictStore(
        {key: Player(**row) for key, row in players.rows.items()},
        players.last_id,
        AuditedTable(items, "Bank").rows[1]["coins"],
        int(items.get(b"counters/counter", 0)),
    )
    return store, players
