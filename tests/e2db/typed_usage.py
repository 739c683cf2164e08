"""What a type checker knows about a program's calls. ``make check`` runs it on this."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, assert_type

from e2d import e2db


@dataclass
class User:
    """A model."""

    id: Annotated[int, e2db.PrimaryKey]


def blocking(db: e2db.Database) -> None:
    """Operations return their results."""
    users = assert_type(db.table(User), e2db.Table[User])
    assert_type(users.get(1), User | None)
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
