"""Tells from a lease, or from its key, what a client uses it for."""

from __future__ import annotations

MARK_SECONDS = 10 * 365 * 24 * 3600
"""
The TTL of the lease by which agents identify a cluster. It starts over with each
leader. See Note [A lease as a mark] in ``e2d/agent/identity.py``.
"""

_MOVED = 0x2E2D_5A17_C0DE_93B1
"""Arbitrary bits below the sign, so that no client has a lease's `counterpart`."""

_UNMISTAKABLE_DIGITS = 8
"""No key ends in so many digits of its lease by chance. etcd's own IDs are longer."""


def is_lock_key(key: bytes, lease: int | None) -> bool:
    """
    Whether a key holds, or waits for, a lock or an election by etcd's recipe.

    Its name then ends in the hexadecimal ID of its own lease: see ``mutex.go`` and
    ``election.go`` in etcd's ``client/v3/concurrency``. A client may choose a short ID.
    That must be the name's whole last part, so that ``node1`` on lease 1 is no lock.
    """
    if not lease:
        return False
    digits = b"%x" % lease
    if len(digits) >= _UNMISTAKABLE_DIGITS:
        return key.lower().endswith(digits)
    return key.rpartition(b"/")[2].lower().lstrip(b"0") == digits


def counterpart(lease: int) -> int:
    """
    The ID of the lease to which a restore moves a lease's keys, and the reverse.

    It is the same for each member, and lets an undo recognize a lock that was moved.
    """
    return lease ^ _MOVED
