"""How far a stopping member's last writes are backed up, and what is missing."""

from __future__ import annotations

from math import inf

from attrs import define

from e2d.archive.segments import Mark


@define(eq=False)
class Progress:
    """
    The progress of backing up a stopping etcd member's last writes.

    :ivar reached: the member's revision; None until it is read.
    :ivar stored: the revision up to which the snapshot store is known to have all
        writes.
    :ivar is_listed: whether a listing has confirmed that the store has nothing after
        ``stored``.
    :ivar knows_users: whether etcd's users and roles could be compared with those in
        the last snapshot.
    :ivar is_damaged: whether etcd cannot run. Only the hash at the end of the change
        log can then show that the database continues it.
    """

    stored: int
    lacks_users: bool
    knows_users: bool
    has_crashed: bool
    reached: Mark | None = None
    is_listed: bool = False
    is_damaged: bool = False
    problem: str = "no answer in time"

    def missing(self) -> str:
        """
        Describe which of a stopping member's writes are not backed up, and why; empty
        if all are.
        """
        last = None if self.reached is None else self.reached.revision
        parts = []
        if last is None or self.stored < last or not self.is_listed:
            verb = "lacks" if self.is_listed else "may lack some of"
            is_behind = 0 < self.stored < (last or inf)
            since = f" from {self.stored + 1}" if is_behind else ""
            until = f" up to {last}" if last else ""
            parts.append(f"{verb} the last revisions{since}{until} ({self.problem})")
        if self.lacks_users:
            parts.append("lacks the last changes of users and roles")
        elif not self.knows_users:
            parts.append("may lack changes of users and roles (e2d could not check)")
        if self.has_crashed:
            parts.append("may lack writes in etcd's WAL (etcd did not stop cleanly)")
        return " and ".join(parts)
