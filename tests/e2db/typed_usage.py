"""What a type checker knows about a program's calls. ``make check`` runs it on this."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, assert_type

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorFromThreads

from e2d import e2db


@dataclass
class User:
    """A model."""

    id: Annotated[int, e2db.PrimaryKey]


def blocking(db: e2db.Database) -> None:
    """Operations return their results."""
    users = assert_type(db.table(User), e2db.Table[User])
    assert_type(users.get(1), User | None)
    assert_type(users.exists(), bool)
    assert_type(users.where(users.id == 1).order_by(users.id.desc()).all(), list[User])
    assert_type(db.transact(lambda tx: tx.table(User).insert(User(1))), User)
    assert_type(users.watch().next(), e2db.Change[User] | None)
    users.insert("ann")  # type: ignore[arg-type]
    with db.lock("a") as lock, db.transaction(lock) as tx:
        assert_type(tx.counter("a").add(), int)


async def not_blocking(db: e2db.Database[e2db.Async]) -> None:
    """Operations must be awaited."""
    users = assert_type(await db.table(User), e2db.Table[User, e2db.Async])
    assert_type(await users.limit(1).one(), User)
    users.delete(1)  # type: ignore[unused-awaitable]
    async with db.transaction() as tx:
        async for user in tx.table(users):
            assert_type(user, User)


async def count(tx: e2db.Transaction[e2db.Async]) -> int:
    """A function for ``transact``."""
    return await tx.counter("a").add()


async def on_twisted(reactor: IReactorFromThreads) -> None:
    """Operations return Deferreds."""
    db = e2db.connect_twisted(reactor, "127.0.0.1:2379")
    users = await assert_type(db.table(User), Deferred[e2db.Table[User, e2db.Twisted]])
    assert_type(await users.limit(1).one().addCallback(lambda user: user.id), int)
    await assert_type(db.transact(count), Deferred[int])


async def twisted_as_async(
    db: e2db.Database[e2db.Twisted],
    users: e2db.Table[User, e2db.Async],
    lock: e2db.Lock[e2db.Async],
    lease: e2db.Lease[e2db.Async],
) -> None:
    """A program on Twisted may annotate any of its objects with ``Async``."""
    await not_blocking(db)
    async with db.transaction(lock) as tx:
        await tx.table(users).insert(User(1), lease=lease)
