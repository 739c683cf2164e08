"""Follows each Kubernetes object through its writes, to find deletions and edits."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from math import inf
from typing import NamedTuple

from attrs import define, field

from e2d.undo.key_history import Moment
from e2d.undo.kubernetes.keys import IN_EVERY_NAMESPACE, WORKLOADS

INCIDENT_GAP_SECONDS = 10
"""The number of seconds without a delete after which a burst of deletions is over."""

HELM_TIMEOUT = 300
"""Seconds that ``helm uninstall`` waits by default, for a hook or with ``--wait``."""

GRACE_SECONDS = 60
"""
The number of seconds allowed for the graceful deletion of a Kubernetes object.

A pod gets 30 to stop, and other deletes may wait for it.
"""

_UNDO_SECONDS = 900
"""How long an undo may wait for pods between deleting an object and its own put."""

_CONTROL_PLANE = {
    "clusterrole-aggregation-controller",
    "k3s",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
    "kubelite",
}
"""
The field managers of Kubernetes itself. By default a manager is named after its
program, and k3s and MicroK8s have one program for all components.
"""

_BOUND = {b"pods", b"persistentvolumeclaims", b"persistentvolumes"}
"""The resources that Kubernetes binds, often without a trace in ``managedFields``."""

_UNKNOWN_MOMENT = Moment(0, None, None)
_WITHOUT_STATUS = {b"secrets", b"configmaps"}
_RELEASE = re.compile(rb"(.*/sh\.helm\.release\..*\.v)([0-9]{1,9})")
_PUTS_TO_INSTALL = 2
"""The number of puts that install a Helm release: ``pending-install``, ``deployed``."""


class State(NamedTuple):
    """
    The metadata of one version of a Kubernetes object, as kept for finding deletions
    and edits.

    :param uid: the object's UID, or the checksum of its value if that cannot be read.
    :param is_generated: whether its deletion is routine while its controller exists.
    :param is_stopped: whether it is scaled to zero, or is a Helm release being
        uninstalled.
    :param edits: a line for each entry of ``managedFields``, except those for the
        status: its time, a tab, and its quoted manager. The newest is the last.
    :param generation: the generation of the object's spec; None if the object has no
        status.
    :param owner: the UID of the object whose deletion also deletes this one: a volume's
        claim, the controller, or the only owner.
    :param is_derived: whether an undo leaves it to Kubernetes.
    :param node: the node of a pod.
    """

    uid: str
    is_controlled: bool = False
    owner: str = ""
    owner_name: str = ""
    is_generated: bool = False
    is_readable: bool = True
    is_marked: bool = False
    is_stopped: bool = False
    finalizers: int = 0
    edits: str = ""
    generation: str | None = None
    is_derived: bool = False
    node: str = ""


class Write(NamedTuple):
    """
    One put or delete of a Kubernetes object. A delete has no state.

    A write at revision 0 stands for the object's state before the history begins.

    :param version: etcd's, which is 1 for a new key.
    :param created: etcd's ``create_revision``; 0 if it is not known.
    """

    at: Moment
    version: int
    created: int
    state: State | None


class Name(NamedTuple):
    """
    A Kubernetes object's etcd key, with its resource, namespace and name. A Namespace
    object counts as inside itself.
    """

    key: bytes
    resource: bytes
    namespace: bytes
    name: bytes

    @property
    def is_namespace(self) -> bool:
        """Whether this etcd key holds a Kubernetes Namespace object."""
        return self.resource == b"namespaces"

    @property
    def is_default(self) -> bool:
        """Whether Kubernetes creates this object in every namespace."""
        return (self.resource, self.name) in IN_EVERY_NAMESPACE

    @property
    def is_release(self) -> bool:
        """Whether the object is Helm's record of a release."""
        return bool(_RELEASE.fullmatch(self.key))


@define(eq=False, kw_only=True)
class Deletion:
    """
    The deletion of one Kubernetes object, with what led to it and what followed.

    :param state: the object's last metadata; None if that is not known.
    :param created: when the object was created; at revision 0 if that is not known.
    :param edited: the revision at which somebody last wrote its contents; else 0.
    :param prepared: the put that may have prepared the deletion.
    :param began: when it was marked for deletion, or else when its key was deleted.
    :param ended: when its key was deleted; None while it is only marked.
    :param is_cut: whether it was marked before the known history begins.
    :param back: when it was restored.
    :param absent_until: the revision at which its key had a live object again.
    :param is_displaced: whether an undo deleted it, to put an older object back.
    :param is_replaced: whether another object has its key now.
    :param is_lost_again: whether it was restored, and then deleted once more.
    :param is_rotated: whether another object took its key at once.
    :param is_pruned: whether Helm deleted this old release to record a new one.
    :param is_ambiguous: whether a Helm release has more puts after ``prepared``.
    """

    name: Name
    state: State | None
    created: Moment
    edited: int
    prepared: Moment | None
    began: Moment
    ended: Moment | None = None
    is_cut: bool = False
    back: Moment | None = None
    absent_until: float = inf
    is_displaced: bool = False
    is_replaced: bool = False
    is_lost_again: bool = False
    is_rotated: bool = False
    is_pruned: bool = False
    is_ambiguous: bool = False

    @property
    def certain(self) -> Moment:
        """
        The first write that certainly belongs to a Kubernetes object's deletion.

        That is the put that is seen to set its ``deletionTimestamp``, or else the
        delete of its key. A restore treats other puts as ordinary edits.
        """
        if self.state and self.state.is_marked:
            return self.began
        return self.ended or self.began

    @property
    def is_back(self) -> bool:
        """Whether the deleted Kubernetes object has been restored."""
        return self.back is not None

    @property
    def is_terminating(self) -> bool:
        """Whether the object is still there, and marked for deletion."""
        is_marked = bool(self.state and self.state.is_marked)
        return is_marked and not self.ended and self.absent_until == inf

    @property
    def owner(self) -> str:
        """See `State`; empty if none is known."""
        return self.state.owner if self.state else ""

    @property
    def is_derived(self) -> bool:
        """Whether an undo leaves the object to Kubernetes."""
        return bool(self.state and self.state.is_derived)

    @property
    def is_generated(self) -> bool:
        """
        Whether a controller can create the deleted Kubernetes object again, without
        loss.
        """
        return bool(self.state and self.state.is_generated)

    @property
    def is_encrypted(self) -> bool:
        """
        Whether e2d cannot read the deleted Kubernetes object's value, as when it is
        encrypted at rest.
        """
        return bool(self.state and not self.state.is_readable)


class Edit(NamedTuple):
    """All creations, or all changes, of one Kubernetes object by one field manager."""

    name: Name
    manager: str
    is_new: bool
    first: Moment
    last: Moment
    times: int


def edits_of(name: Name, writes: Iterable[Write]) -> Iterable[Edit]:
    """
    Group a Kubernetes object's puts by author, ignoring controllers and status updates.
    """
    edits: dict[tuple[str, bool], Edit] = {}
    for write, manager in _with_authors(name, writes):
        if write.state is None or manager is None:
            continue
        is_managed = write.state.is_controlled or write.state.is_derived
        if is_managed and not manager.startswith("kubectl"):
            continue
        is_new = write.version == 1
        edit = edits.get((manager, is_new))
        if edit is None:
            edit = Edit(name, manager, is_new, first=write.at, last=write.at, times=1)
        else:
            edit = edit._replace(last=write.at, times=edit.times + 1)
        edits[manager, is_new] = edit
    return edits.values()


def _with_authors(
    name: Name, writes: Iterable[Write]
) -> Iterator[tuple[Write, str | None]]:
    """
    Yield each write of a Kubernetes object with the field manager that made it.

    The manager is None unless the write is an edit from outside the control plane.
    """
    previous = None
    uids = set()
    for write in writes:
        state = write.state
        manager = None
        if write.at.revision and state and not _is_being_deleted(name, state):
            was_deleted = previous is None or previous.is_marked
            is_restored = was_deleted and state.uid in uids
            if not is_restored:
                manager = _manager(previous, state)
        if manager in _CONTROL_PLANE or (manager == "" and _is_automatic(name, write)):
            manager = None
        yield write, manager
        previous = state
        if state:
            uids.add(state.uid)


def _is_automatic(name: Name, write: Write) -> bool:
    """Whether a put without a known author is taken for the work of Kubernetes."""
    if name.resource == b"services/endpoints":
        return True
    if write.version == 1:
        return name.is_default
    return name.resource in _BOUND and bool(write.state and write.state.is_readable)


def _manager(previous: State | None, state: State) -> str | None:
    """
    The Kubernetes field manager that made a put; empty if it left no trace, and None
    for a status update.
    """
    known = previous.edits.splitlines() if previous else []
    added = [line for line in state.edits.splitlines() if line not in known]
    if added:
        _time, _, quoted = added[-1].partition("\t")
        return quoted[1:-1]
    is_status_update = (
        previous is not None
        and state.generation is not None
        and previous.edits == state.edits
        and previous.generation in {None, state.generation}
    )
    return None if is_status_update else ""


def find_deletions(objects: Iterable[tuple[Name, Iterable[Write]]]) -> list[Deletion]:
    """Find the deletions of Kubernetes objects, given each key's writes in order."""
    deletions: list[Deletion] = []
    # The writes of each Helm release, by the prefix of its keys and by version.
    releases = defaultdict[bytes, dict[int, list[Write]]](dict)
    for name, writes in objects:
        if release := _RELEASE.fullmatch(name.key):
            prefix, version = release.groups()
            listed = list(writes)
            releases[prefix][int(version)] = listed
            deletions += _deletions_of(name, listed)
        else:
            deletions += _deletions_of(name, writes)
    for deletion in deletions:
        has_encrypted_put = deletion.is_encrypted and deletion.prepared is not None
        if release := _RELEASE.fullmatch(deletion.name.key):
            prefix, version = release.groups()
            if has_encrypted_put:
                _skip_own_upgrade(deletion, int(version), releases[prefix])
            _note_later_upgrades(deletion, int(version), releases[prefix])
        elif has_encrypted_put:
            _guess_put(deletion)
    return deletions


def _skip_own_upgrade(
    deletion: Deletion, own: int, versions: dict[int, list[Write]]
) -> None:
    """
    Correct a ``deletion`` of an encrypted Helm release, so that the writes which
    deployed the release are not mistaken for the start of its uninstallation.

    :param own: the version of the release that was deleted.
    :param versions: the etcd writes of each version of the release.
    """
    puts = _updates(deletion, versions[own])
    lower = (write for number in versions if number < own for write in versions[number])
    superseded = max(_updates(deletion, lower), default=deletion.began)
    later = [put for put in puts if put > superseded]
    if later and superseded.is_near(later[0], INCIDENT_GAP_SECONDS):
        _end_of_upgrade, *puts = later
        recent = (put for put in puts if put.is_near(puts[-1], HELM_TIMEOUT))
        deletion.prepared = next(recent, None)
    all_but_last = puts[:-1]
    deletion.is_ambiguous = deletion.prepared in all_but_last


def _note_later_upgrades(
    deletion: Deletion, own: int, versions: dict[int, list[Write]]
) -> None:
    """
    Note whether a later version of a Helm release superseded or pruned a deleted one.

    :param own: the version of the release that was deleted.
    """
    higher = (
        write for number in versions if number > own for write in versions[number]
    )
    for write in higher:
        is_after_creation = write.at.revision > deletion.created.revision
        if is_after_creation and deletion.began.is_near(write.at, INCIDENT_GAP_SECONDS):
            deletion.prepared = None  # that put has only marked it as superseded
            if write.version == 1 and write.at.revision > deletion.began.revision:
                deletion.is_pruned = True


def _updates(deletion: Deletion, writes: Iterable[Write]) -> list[Moment]:
    """
    The revisions and times of those ``writes`` that updated an existing key after a
    Kubernetes object was created and before its ``deletion`` began.
    """
    life = range(deletion.created.revision + 1, deletion.began.revision)
    return [
        write.at for write in writes if write.version > 1 and write.at.revision in life
    ]


def _guess_put(deletion: Deletion) -> None:
    """
    Guess whether the write before a Kubernetes object's deletion marked it for deletion
    or edited it, and update ``deletion`` accordingly.

    The written value is encrypted, so the guess goes by the object's kind and the
    timing.
    """
    put = deletion.prepared
    assert put is not None
    has_no_status = deletion.name.resource in _WITHOUT_STATUS
    if deletion.name.is_namespace:
        deletion.began = put
    elif has_no_status and not put.is_near(deletion.began, INCIDENT_GAP_SECONDS):
        deletion.edited = put.revision
        if not put.is_near(deletion.began, GRACE_SECONDS):
            deletion.prepared = None


def _deletions_of(name: Name, writes: Iterable[Write]) -> list[Deletion]:
    finder = _DeletionFinder(name)
    for write, author in _with_authors(name, writes):
        finder.add(write, author)
    return finder.finish()


@define(eq=False)
class _DeletionFinder:
    """
    Follows the writes of one etcd key, and collects the deletions of the Kubernetes
    objects that were stored under it.

    :ivar _displaced: the deletions by which an undo made room.
    :ivar _by_uid: the deletions, by each UID that the deleted object had.
    :ivar _uids: the UIDs that the key has had since its last deletion.
    :ivar _state: the key's state after the previous write.
    :ivar _pending: the last deletion, until a live object is put again.
    :ivar _created: when the object was created, for its `Deletion`.
    :ivar _prepared: the put that may have prepared a deletion, as by scaling to zero.
    :ivar _restored: the revision at which an undo last put an object back.
    :ivar _edited: the revision at which a user last edited the object; else 0.
    """

    _name: Name
    _deletions: list[Deletion] = field(factory=list)
    _displaced: list[Deletion] = field(factory=list)
    _by_uid: dict[str, Deletion] = field(factory=dict)
    _uids: set[str] = field(factory=set)
    _state: State | None = None
    _pending: Deletion | None = None
    _created: Moment = _UNKNOWN_MOMENT
    _prepared: Moment | None = None
    _edited: int = 0
    _restored: int | None = None

    def add(self, write: Write, author: str | None) -> None:
        """
        Process the next write to a Kubernetes object's etcd key, noting whether it
        creates, edits, deletes or restores the object.

        :param author: who made the write, if it is a user's edit; otherwise None.
        """
        if write.version == 1:
            self._note_creation(write.at)
        if write.created:
            self._created = self._created._replace(revision=write.created)
        state = write.state
        is_deleting = state is None or _is_being_deleted(self._name, state)
        if write.at.revision and is_deleting:
            self._note_deletion(write)
        elif state is not None:
            if self._deletions and self._deletions[-1].absent_until == inf:
                self._deletions[-1].absent_until = write.at.revision
            self._note_restore(state.uid, write.at)
            self._prepared = self._preparation(write, state)
            if author is not None and _is_plain_put(self._state, state):
                self._edited = write.at.revision
            self._pending = None
            self._uids.add(state.uid)
        self._state = state

    def finish(self) -> list[Deletion]:
        """
        Return the deletions of Kubernetes objects under one etcd key, once all writes
        of that key have been added.
        """
        key_exists = self._state is not None
        for deletion in self._deletions:
            deletion.is_replaced = key_exists and deletion is not self._pending
            deletion.is_lost_again = (
                deletion.is_back and not self._deletions[-1].is_back
            )
        return self._deletions + self._displaced

    def _note_creation(self, at: Moment) -> None:
        self._created = at
        self._state = None
        self._prepared = None
        self._pending = None
        if self._deletions:
            latest = self._deletions[-1]
            latest.is_rotated = latest.began.is_near(at, INCIDENT_GAP_SECONDS)

    def _note_deletion(self, write: Write) -> None:
        """
        Record a delete, or a put of a Kubernetes object that is marked for deletion.
        """
        if self._pending is None:
            previous = self._state
            self._pending = Deletion(
                name=self._name,
                state=write.state or previous,
                created=self._created,
                edited=self._edited,
                prepared=self._prepared,
                began=write.at,
                is_cut=bool(previous and _is_being_deleted(self._name, previous)),
            )
            self._deletions.append(self._pending)
            for uid in self._uids:
                self._by_uid[uid] = self._pending
            self._uids.clear()
        self._pending.ended = write.at if write.state is None else None

    def _note_restore(self, uid: str, at: Moment) -> None:
        """Record that a put has restored a deleted object, if one had this UID."""
        undone = self._by_uid.pop(uid, None)
        if undone is None or undone.is_back:
            return
        undone.back = at
        self._restored = at.revision
        if undone not in self._deletions[:-1]:
            return
        newer = self._deletions[-1]
        is_direct = newer.began == newer.ended and not newer.is_back  # never marked
        waits = self._name.resource in {b"controllerrevisions", *WORKLOADS}
        seconds = _UNDO_SECONDS if waits else GRACE_SECONDS
        if is_direct and newer.began.is_near(at, seconds):
            newer.is_displaced = True
            self._displaced.append(self._deletions.pop())
        elif newer.began.is_near(at, GRACE_SECONDS):
            self._deletions.pop()

    def _preparation(self, write: Write, state: State) -> Moment | None:
        """
        The first put, up to ``write``, that seems to prepare a Kubernetes object's
        deletion, as by scaling it to zero.
        """
        is_release = self._name.is_release
        # A release that an undo has put back was complete with that one put.
        is_restored = self._restored == self._created.revision
        is_new = not is_restored and self._created.is_near(write.at, HELM_TIMEOUT)
        puts_to_create = _PUTS_TO_INSTALL if is_release and is_new else 1
        if write.version <= puts_to_create:
            return None
        window = HELM_TIMEOUT if is_release else GRACE_SECONDS
        first = write.at
        if self._prepared and self._prepared.is_near(write.at, window):
            first = self._prepared
        if not state.is_readable:
            if is_release:  # Helm writes it for each hook, also while it installs
                only_last_counts = is_new and self._created.is_near(
                    first, GRACE_SECONDS
                )
            else:
                only_last_counts = self._name.resource in _WITHOUT_STATUS
            return write.at if only_last_counts else first
        previous = self._state
        if previous is None or (previous.is_stopped and not state.is_stopped):
            return None
        return self._prepared if _is_plain_put(previous, state) else first


def _is_being_deleted(name: Name, state: State) -> bool:
    return state.is_marked or (name.is_release and state.is_stopped)


def _is_plain_put(previous: State | None, state: State) -> bool:
    """
    Whether a put is known neither to stop a Kubernetes object (as by scaling it to
    zero) nor to remove a finalizer.
    """
    if previous is None:
        return True
    stops = state.is_stopped and not previous.is_stopped
    removes_finalizer = state.finalizers < previous.finalizers
    return state.is_readable and not stops and not removes_finalizer
