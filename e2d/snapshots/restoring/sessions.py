"""
Ends the clients' sessions in a restored database, so that no lock outlasts a restore.

See "No session outlasts a restore" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import field, frozen

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.bbolt.writer import BboltWriter
from e2d.archive.bump import bump_revision
from e2d.archive.errors import bad_snapshot
from e2d.archive.rows import LEASE_ID, lease_row, ttl_in
from e2d.cluster.etcd_keys import PREFIX, VOLATILE
from e2d.cluster.leases import MARK_SECONDS, counterpart, is_lock_key
from e2d.snapshots.restoring.key_editor import KeyEditor, KeySearch
from e2d.support.editing import edit_database


@frozen(kw_only=True)
class Edits:
    """
    The changes that a restore has made on purpose, which a drill must allow.

    :param keys: the keys that were written or deleted.
    :param added_keys: by how much the number of keys has grown.
    :param revoked: the IDs of the revoked leases, each with that of the lease which has
        taken over its keys, or with None if it had none.
    :param users: the users who got the password from their file.
    """

    first_revision: int
    keys: frozenset[bytes] = frozenset()
    added_keys: int = 0
    revoked: Mapping[int, int | None] = field(factory=dict)
    users: tuple[str, ...] = ()


def end_sessions(
    database: str,
    search: KeySearch,
    revision: int,
    before: Callable[[KeyEditor], None],
) -> Edits:
    """
    Revoke the leases that hold a lock's key or no key. Blocks.

    :param search: has seen the whole history of this database's snapshot.
    :param revision: the revision of the database. If keys change, it is raised again.
    :param before: makes other changes to the keys that were found.
    :raises ArchiveError: the database is damaged.
    """
    try:
        with edit_database(database) as file:
            keys = KeyEditor(file, search, revision + 1)
            before(keys)
            revoked = _revoke(file, keys)
        if keys.changed:  # no client may watch these changes
            revision = keys.revision + 1
            with edit_database(database) as file:
                bump_revision(file, revision)
    except BboltError as error:
        raise bad_snapshot(f"is damaged: {error}") from None
    return Edits(
        first_revision=revision,
        keys=frozenset(keys.changed),
        added_keys=keys.added,
        revoked=revoked,
    )


def _revoke(file: BboltWriter, keys: KeyEditor) -> dict[int, int | None]:
    rows = dict(file.old.pairs(b"lease"))
    ttls = {int.from_bytes(name, signed=True): ttl_in(rows[name]) for name in rows}
    # A volatile key is deleted later, and would leave its lease without a key.
    staying = {lease for key, lease in keys.leased() if not key.startswith(VOLATILE)}
    staying |= {lease for lease, ttl in ttls.items() if ttl == MARK_SECONDS}
    # An agent's key looks like a lock, but the agent reads it again in every turn.
    foreign = (pair for pair in keys.leased() if not pair[0].startswith(PREFIX))
    staying -= {lease for key, lease in foreign if is_lock_key(key, lease)}
    revoked: dict[int, int | None] = dict.fromkeys(ttls.keys() - staying)
    for key, lease in sorted(pair for pair in keys.leased() if pair[1] in revoked):
        revoked[lease] = counterpart(lease)
        keys.move(key, counterpart(lease))
    for lease in revoked:
        del rows[LEASE_ID.pack(lease)]
    rows.update(lease_row(new, ttls[old]) for old, new in revoked.items() if new)
    if revoked:
        file.replace(b"lease").add(sorted(rows.items()))
    return revoked
