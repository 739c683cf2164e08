"""The errors of e2db. Nothing was written unless the error is `OutcomeUnknown`."""

from __future__ import annotations


class Error(Exception):
    """The base of all errors of e2db."""


class UsageError(Error, ValueError):
    """An argument is wrong, or the call is not possible at this point."""


class InvalidModel(UsageError):
    """A Python class cannot be used to define the rows of an e2db table."""


class InvalidValue(UsageError):
    """A value does not fit its field."""


class NotFound(Error, LookupError):
    """There is no such row."""


class MultipleFound(Error):
    """A query for one row found several."""


class UniqueViolation(Error):
    """
    Another row has this primary key, or this value of a unique field.

    :ivar field: the name of the field.
    """

    def __init__(self, message: str, field: str = "") -> None:
        super().__init__(message)
        self.field = field


class Conflict(Error):
    """Data that a transaction has read was changed before its commit. Run it again."""


class Compacted(Conflict):
    """Etcd no longer has the revision at which a transaction or a loop was reading."""


class TooLarge(Error):
    """A transaction has more operations or bytes than etcd allows."""


class SchemaError(Error):
    """The table in etcd is not the one that this program declares."""


class MigrationError(SchemaError):
    """A row could not be migrated. The table is as it was."""


class EncryptionError(Error):
    """The encryption key of a table was not given."""


class CorruptData(Error):
    """A value in etcd can't be read."""


class LockTimeout(Error, TimeoutError):
    """Somebody else held a lock until the time was up."""


class LockLost(Error):
    """A lock has ended before its release. Somebody else may hold it now."""


class Restored(Error):
    """
    Etcd was restored, so an automatic primary key or a fencing token may no longer mean
    what it did.
    """


class Unavailable(Error):
    """No member of etcd answered in time."""


class OutcomeUnknown(Error):
    """Etcd went away during a write. The write happens as a whole or not at all."""


class Refused(Error):
    """Etcd refused a request."""


class Denied(Refused):
    """The login failed, or the user lacks a right."""


class LeaseExpired(Refused):
    """A lease has ended, so no row can be attached to it."""
