"""The kinds of events. Their names appear in configuration files and in JSON."""

from __future__ import annotations

from enum import StrEnum


class EventKind(StrEnum):
    """The kind of a cluster event: see ``docs/reference/programming/events.rst``."""

    ENDPOINTS_CHANGED = "endpoints-changed"
    LEADER_CHANGED = "leader-changed"
    MEMBER_ADDED = "member-added"
    MEMBER_REMOVED = "member-removed"
    MEMBER_DOWN = "member-down"
    MEMBER_UP = "member-up"
    QUORUM_LOST = "quorum-lost"
    QUORUM_REGAINED = "quorum-regained"
    SLOWNESS_BEGAN = "slowness-began"
    SLOWNESS_ENDED = "slowness-ended"
    HALT_BEGAN = "halt-began"
    HALT_ENDED = "halt-ended"
    RESTORE_DUE = "restore-due"
    RESTORE_CANCELLED = "restore-cancelled"
    RESTORE_DONE = "restore-done"
    BACKUP_FAILED = "backup-failed"
    BACKUP_RECOVERED = "backup-recovered"
    DRILL_FAILED = "drill-failed"
    DRILL_RECOVERED = "drill-recovered"
    MANY_KEYS_DELETED = "many-keys-deleted"
    DATABASE_FULL = "database-full"
    DATABASE_RECOVERED = "database-recovered"
    MAINTENANCE_BEGAN = "maintenance-began"
    MAINTENANCE_ENDED = "maintenance-ended"
