"""
Chooses the next automatic primary keys of a table, also after a restore of etcd.

Note [Keys after a restore]
---------------------------
A table stores its greatest automatic key in ``last-id``. A restore sets that back, but
programs still have the keys that were given out after the snapshot. Only etcd's
revision does not go back: e2d moves it into a later *era*, a block of 500 million
revisions. So new keys are above the start of the current era, by as much as ``last-id``
was above the start of the era in which it was written.

This rule needs nothing but etcd's reply to reading ``last-id``. It gives different keys
for each restore of one snapshot, and it keeps the format that e2db 0.1.0 knows.

With old versions of etcd, e2d 0.1.0 did not raise the revision. The keys are then
derived from e2d's count of restores instead.
"""

from __future__ import annotations

import json
from contextlib import suppress

from e2d.e2db.errors import CorruptData, Denied
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.restores import ERA, era_of
from e2d.e2db.kv.stm import STM, Entry
from e2d.e2db.models import ordering
from e2d.rpc import methods

_LINEAGE = b"/.e2d/lineage"
"""The etcd key with the lineage and generation, as in `e2d.cluster.etcd_keys`."""

_MAX_GENERATION = 999_999


def parse_last_id(entry: Entry | None) -> int:
    """
    Parse a table's ``last-id`` entry: the greatest automatic primary key that it has
    stored.
    """
    if entry is None:
        return 0
    try:
        return ordering.to_natural(entry.value)
    except ValueError:
        raise CorruptData(
            f"{entry.key.decode()} is damaged: delete it, and migrate the table"
        ) from None


def carried_over(last_id: int, written: int, now: int) -> int:
    """
    Raise ``last_id`` past the primary keys that a restore may have lost.

    :param written: the revision at which ``last_id`` was stored.
    :param now: the current revision; see Note [Keys after a restore].
    """
    return max(last_id, era_of(now) + max(0, last_id - era_of(written)))


async def greatest_used(stm: STM, entry: Entry | None) -> int:
    """
    The greatest automatic primary key that a table may have assigned, including keys
    lost in a restore of etcd.

    :param entry: the table's ``last-id``, as the transaction has read it.
    """
    written = 0 if entry is None else entry.mod_revision
    return max(
        carried_over(parse_last_id(entry), written, stm.revision),
        await least_key(stm.client),
    )


async def least_key(client: Client) -> int:
    """
    The lower bound of new automatic primary keys, which grows each time e2d restores
    etcd.

    Each restore adds twice `ERA`. The bound is 0 without e2d, or without the right to
    read e2d's count of restores.
    """
    restores = client.restores
    count = restores.count
    if (least := restores.least_key.get(count)) is None:
        least = 0
        with suppress(Denied):
            for entry in (await client.call(methods.RANGE, {"key": _LINEAGE})).kvs:
                least = 2 * ERA * (_generation(entry.value) - 1)
        restores.least_key[count] = least
    return least


def _generation(value: bytes) -> int:
    with suppress(ValueError, TypeError, KeyError, RecursionError):
        generation = json.loads(value)["generation"]
        if type(generation) is int and 1 <= generation <= _MAX_GENERATION:
            return generation
    return 1
