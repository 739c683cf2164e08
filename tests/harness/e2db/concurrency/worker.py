"""
A process of the stress test. It writes as fast as it can, until its input ends.

Before each operation it prints the name, and after it the seconds and the result.
"""

from __future__ import annotations

import os
import sys
from random import Random
from select import select

from e2d import e2db
from tests.harness.e2db.concurrency.stores import Bank, Player

MIXED = ("insert", "insert", "rename", "delete", "increment", "add", "transfer")


class Operations:
    """Player 1 is never deleted: all processes add to its coins."""

    def __init__(self, db: e2db.Database, random: Random) -> None:
        self._db, self._random = db, random
        self._players, self._banks = db.table(Player), db.table(Bank)

    def insert(self):
        """Add a player, and return its key."""
        notes = "x" * self._random.choice((0, 600))
        return self._players.insert(Player(0, self._name(), 0, notes)).id

    def rename(self):
        """Move a player in both indexes."""
        self._players.update(self._key(), name=self._name(), coins=lambda n: n + 1)

    def delete(self):
        """Remove a player, and return its key."""
        key = self._key()
        return key if self._players.delete(key) else None

    def increment(self):
        """Add a coin to player 1."""
        return self._players.update(1, coins=lambda n: n + 1).coins

    def add(self):
        """Add to the counter."""
        return self._db.counter("counter").add()

    def transfer(self):
        """Add to the bank and take from a counter, in one transaction."""

        def move(tx):
            coins = tx.table(Bank).update(1, coins=lambda n: n + 1).coins
            return coins, tx.counter("debt").add(-1)

        coins, debt = self._db.transact(move)
        assert coins == -debt
        return coins

    def _name(self) -> str:
        return f"n{self._random.randrange(40)}"

    def _key(self) -> int:
        return self._players.where(self._players.name == self._name()).one().id


def main(endpoint: str, namespace: str, timeout: str, *names: str) -> None:
    """Do operations with some names."""
    random, clock = Random(), e2db.Blocking()
    with e2db.connect(endpoint, namespace=namespace, timeout=float(timeout)) as db:
        operations = Operations(db, random)
        while not select([sys.stdin], [], [], 0)[0]:
            name, began = random.choice(names), clock.now()
            os.write(1, f"{name} ".encode())
            try:
                result = getattr(operations, name)()
            except (e2db.NotFound, e2db.UniqueViolation):
                result = None
            except e2db.Conflict:
                result = "starved"
            os.write(1, f"{clock.now() - began:.3f} {result}\n".encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
