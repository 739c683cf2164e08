"""The past and present metadata of Kubernetes objects, for planning a restore."""

from __future__ import annotations

from collections.abc import Sequence

from e2d.interfaces import KeyValue
from e2d.undo.comparison import Comparison, Kind
from e2d.undo.kubernetes.envelope import Envelope, Reference, read_envelope
from e2d.undo.kubernetes.keys import Kubernetes, Place

UNKNOWN = b""
"""Stands for the key of an owner that existed at neither time."""

_METADATA_BYTES = 2048
"""Roughly the memory that the metadata of one object takes."""


class Objects(Comparison):
    """
    A comparison of past and present etcd keys that also keeps the metadata of all
    Kubernetes objects, changed or not.

    :param decodes: whether the metadata is needed. If not, it is None for all.
    :ivar then: the past metadata by key; None for a value that cannot be decoded.
    :ivar now: likewise, the present metadata.
    :ivar modified: the revision of each present object.
    :ivar recreated: the keys that now hold another object.
    """

    def __init__(self, cluster: Kubernetes, *, decodes: bool = True) -> None:
        super().__init__()
        self.cluster = cluster
        self._decodes = decodes
        self.then: dict[bytes, Envelope | None] = {}
        self.now: dict[bytes, Envelope | None] = {}
        self.recreated: set[bytes] = set()
        self.modified: dict[bytes, int] = {}
        self._created: dict[bytes, int] = {}
        self._by_uid: dict[str, bytes] = {}
        self._unread: dict[tuple[bytes, bytes], list[bytes]] = {}

    def add_range(self, then: Sequence[KeyValue], now: Sequence[KeyValue], /) -> None:
        """
        Record the past and present keys of a key range, and the metadata of the
        Kubernetes objects now in it.
        """
        super().add_range(then, now)
        # Unchanged objects take memory too.
        self._growth.add(len(now), len(now) * _METADATA_BYTES)
        for item in now:
            if self.cluster.place(item.key):
                self.now[item.key] = self._read(item.value)
                self._created[item.key] = item.create_revision
                self.modified[item.key] = item.mod_revision

    def forget(self) -> None:
        """Discard all recorded keys and objects, to read them from another source."""
        super().forget()
        self.now.clear()
        self.modified.clear()

    def complete(self) -> None:
        """
        Work out the Kubernetes objects' past metadata, once all keys have been added.
        """
        self.then = dict(self.now)
        for added in self.differences(Kind.ADDED):
            self.then.pop(added.key, None)
        for old in self.as_written():
            self._growth.add(1, _METADATA_BYTES)
            if self.cluster.place(old.key):
                self.then[old.key] = self._read(old.was)
                if old.now is not None:
                    self._compare(old.key, old.written)
        for key, envelope in [*self.now.items(), *self.then.items()]:
            if envelope is None:
                _resource, namespace, name = self.place(key)
                self._unread.setdefault((namespace, name), []).append(key)
            else:
                self._by_uid[envelope.uid] = key

    def _read(self, value: bytes | None) -> Envelope | None:
        envelope = read_envelope(value) if self._decodes else None
        return envelope and envelope._replace(managers=())  # they take most memory

    def _compare(self, key: bytes, written: int) -> None:
        old = self.then[key]
        new = self.now[key]
        is_other = old.uid != new.uid if old and new else self._created[key] > written
        if is_other:
            self.recreated.add(key)

    def place(self, key: bytes) -> Place:
        """Split a Kubernetes object's key into resource, namespace and name."""
        place = self.cluster.place(key)
        assert place is not None
        return place

    def target(self, key: bytes, reference: Reference) -> bytes | None:
        """
        The key of the Kubernetes object that a reference points to, found by UID, or by
        name if the object is unreadable.
        """
        if reference.uid in self._by_uid:
            return self._by_uid[reference.uid]
        near = reference.namespace.encode() or self.place(key).namespace
        for namespace in (near, b""):
            for other in self._unread.get((namespace, reference.name.encode()), ()):
                if reference.may_be_in(self.place(other).resource):
                    return other
        return None

    def is_same(self, key: bytes) -> bool:
        """Whether a key is known to hold its past object, and not a recreated one."""
        is_read = self.then.get(key) and self.now.get(key)
        return bool(is_read) and key not in self.recreated

    def is_marked(self, key: bytes) -> bool:
        """Whether an object is now known to be marked for deletion."""
        envelope = self.now.get(key)
        return bool(envelope and envelope.is_marked)

    def is_intact(self, key: bytes) -> bool:
        """Whether a past object was neither deleted, marked nor replaced."""
        exists = key in self.then and key in self.now
        return exists and not (key in self.recreated or self.is_marked(key))

    def either(self, key: bytes) -> Envelope | None:
        """An object's past metadata, or its present one if it is newer."""
        return self.then.get(key, self.now.get(key))

    def owners(self, key: bytes, envelope: Envelope | None) -> set[bytes]:
        """The keys of an object's owners."""
        owners = envelope.references[: len(envelope.owners)] if envelope else ()
        return {self.target(key, owner) or UNKNOWN for owner in owners}

    def was_orphan(self, key: bytes) -> bool:
        """
        Whether, at the past revision, a Kubernetes object was intact but its controller
        was gone or terminating.
        """
        old = self.then.get(key)
        if old is None or old.is_marked or not old.controlling:
            return False
        above = self.target(key, old.controlling)
        owner = self.then.get(above or b"")
        return owner.is_marked if owner else above not in self.then

    def was_released(self, key: bytes) -> bool:
        """
        Whether, at the past revision, a PersistentVolume awaited deletion as its claim
        was gone.
        """
        claim = old.erased_with if (old := self.then[key]) else None
        return claim is not None and self.target(key, claim) not in self.then
