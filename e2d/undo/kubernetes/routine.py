"""Distinguishes Kubernetes' routine deletes from deletes that may be mistakes."""

from __future__ import annotations

from attrs import define, field

from e2d.undo.kubernetes.envelope import CLAIM, Envelope
from e2d.undo.kubernetes.keys import Kubernetes

MAX_OWNERS_DEEP = 20
"""
The longest chain of Kubernetes owner references that is followed. A pod has two, but
cycles can occur.
"""

_RENEWING = {"Certificate", "Challenge"}
"""
The kinds of cert-manager objects that own temporary objects.

See its packages ``keymanager`` and ``acme/http``.
"""

_GENERATED = (
    b"acme.cert-manager.io/",
    b"cert-manager.io/certificaterequests/",
    b"controllerrevisions/",
    b"endpointslices/",
    b"jobs/",
    b"pods/",
    b"replicasets/",
    b"resourceclaims/",
    b"services/endpoints/",
)


def is_generated(cluster: Kubernetes, key: bytes) -> bool:
    """
    Whether a key holds a kind of Kubernetes object that a controller creates again
    without loss.

    Secrets do not count: a Kubernetes operator creates its Secret again, but with
    another password.
    """
    return key.startswith(_GENERATED, len(cluster.key))


@define(eq=False)
class Deletes:
    """
    The Kubernetes objects deleted, or marked for deletion, in a range of revisions.
    """

    _cluster: Kubernetes
    _keys: set[bytes] = field(factory=set, init=False)
    _by_uid: dict[str, tuple[bytes, Envelope]] = field(factory=dict, init=False)
    _unread: dict[bytes, set[bytes]] = field(factory=dict, init=False)

    def add(self, key: bytes, envelope: Envelope | None) -> None:
        """
        Record a deleted Kubernetes object, with its metadata or None if that cannot be
        read.
        """
        self._keys.add(key)
        if envelope is not None:
            self._by_uid[envelope.uid] = (key, envelope)
        elif place := self._cluster.place(key):
            self._unread.setdefault(place.name, set()).add(place.resource)

    def is_routine(self, key: bytes, envelope: Envelope | None) -> bool:
        """
        Whether a deleted Kubernetes object is transient, a Job at the end of its
        time to live, or something that a live controller generates.
        """
        if self._cluster.is_transient(key):
            return True
        if envelope and (claim := envelope.erased_with):  # as routine as its claim
            key, envelope = self._by_uid.get(claim.uid, (key, None))
        return self._is_looked_after(key, envelope)

    def _is_looked_after(self, key: bytes, envelope: Envelope | None) -> bool:
        if self._keys.intersection(self._cluster.containers(key)):
            return False
        for _ in range(MAX_OWNERS_DEEP):
            if envelope is None:
                break
            if envelope.expires and envelope.is_finished:
                return True
            if (owner := envelope.controlling) is None:
                return envelope.is_derived
            is_ephemeral = envelope.kind == CLAIM and owner.kind == "Pod"
            is_ephemeral |= envelope.has_generated_name and owner.kind in _RENEWING
            if not (is_ephemeral or is_generated(self._cluster, key)):
                return False
            if owner.uid not in self._by_uid:
                resources = self._unread.get(owner.name.encode(), ())
                return not any(map(owner.may_be_in, resources))
            key, envelope = self._by_uid[owner.uid]
        return False
