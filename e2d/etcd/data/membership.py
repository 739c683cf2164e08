"""
Reads the members of a cluster from disk as etcd itself does when it starts.

The newest snapshot of Raft, ``member/snap/*.snap``, has the membership up to some entry
of the log. The log has each change after it: members that were added, promoted, moved
or removed, and the name and client URLs that each member publishes when it starts.
Entries that are not committed don't count.

The database has a member list too, which etcd reads from 3.6 on. But 3.5.1 to 3.5.19
never write a learner's promotion, a new member's name or a changed peer URL into it
(https://github.com/etcd-io/etcd/issues/19557), while the log is right in every version.

Note [Format of a snapshot]: a snapshot file is a protobuf message {CRC-32C, data},
whose data is Raft's own snapshot: {data, {configuration, index, term}}. The data in
that is etcd's version 2 store as JSON, a tree of nodes. Users have not written to that
store for years, but every etcd, 3.7 included, keeps the membership there.

Note [Finding the entries that matter]: the log after a snapshot can have more than a
hundred thousand entries, and only a few concern members. A regular expression finds
them by their first bytes. An entry of a later term may replace one that was not
committed, and then all entries after that one are gone too. So the first entry of each
term is parsed as well.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache
from math import inf

from attrs import define, evolve, field, frozen

from e2d.archive.rows import encode_varint
from e2d.etcd.data.wal import (
    Block,
    Record,
    WalError,
    bytes_value,
    crc32c,
    integer_field,
    log_files,
    names_in,
    opened,
    protobuf_fields,
    read_blocks,
    read_record_at,
)
from e2d.model import EtcdMember, EtcdRole, MemberID
from e2d.support.files import read_file

type _Object = Mapping[str, object]

_MAXIMUM_MEMBERS = 1000

_MAXIMUM_CHANGES = 10_000
"""
The maximum number of membership changes that are read from the WAL after the newest
Raft snapshot.

Each start of a member makes one; others are rare.
"""

MAXIMUM_LOG_BYTES = 1 << 29
"""
The maximum number of bytes of the WAL that are searched for membership changes.
Searching that many takes seconds.

Etcd makes a Raft snapshot after 10,000 entries, or 100,000 if e2d did not set that for
3.4 or 3.5. It reads all of the WAL after that snapshot itself.
"""

MAXIMUM_SNAPSHOT_BYTES = 4 << 20
"""
The largest Raft snapshot file that is read, in bytes.

A snapshot without users' keys has 10 KB. The checksum of 4 MB takes half a second.
"""

_MAXIMUM_SNAPSHOTS = 5
"""
How many Raft snapshots are tried: as many as etcd keeps (``--max-snapshots``).

If the newest is damaged, etcd uses an older one.
"""


_VARINT = rb"[\x80-\xff]{0,9}[\x00-\x7f]"

_RECORD_HEAD = rb"\x08\x02\x10" + _VARINT + rb"\x1a" + _VARINT
"""
A pattern for the start of a WAL record {2, checksum, entry}, up to the Raft entry.

An entry is {type, term, index, data}.
"""

_TERM_AND_INDEX = rb"\x10" + _VARINT + rb"\x18" + _VARINT
"""A pattern for the encoded term and index of a Raft entry."""

_CHANGES_MEMBERS = "changes"
_MEMBER_CHANGE = rb"(?P<changes>\x08\x01" + _TERM_AND_INDEX + rb")"

_ATTRIBUTES = (
    rb"(?P<attributes>(?:\x08\x00)?" + _TERM_AND_INDEX + rb"\x22" + _VARINT + rb"(?:"
    rb"\x08" + _VARINT + rb"\x12\x03PUT\x1a[\x00-\x7f]/0/members/"
    rb"|\xa2\x06[\x00-\x7f]\x08" + _VARINT + rb"\xaa\x51))"
)
"""
A pattern for the Raft entry by which a member publishes its name and client URLs.

Up to 3.5 it is a request of etcd's version 2, since then it is request 1301. From 3.7
on a type of 0 is left out.
"""

_V2_CLIENT = (
    rb"(?P<client>\x08\x00" + _TERM_AND_INDEX + rb"\x22" + _VARINT + rb"(?:"
    rb"\x08" + _VARINT + rb"\x12(?!\x03PUT\x1a[\x00-\x7f]/0/)[\x03-\x06][A-Z]{3}))"
)
"""
A pattern for a Raft entry with a client's v2 API request, {id, method, path}.

It does not match etcd's own puts below /0.
"""

_ANOTHER_TERM = "term"

_HARD_STATE = b"\x08\x03"
"""The first bytes of a WAL record with Raft's ``HardState``: {term, vote, commit}."""

_ADD, _REMOVE, _UPDATE, _ADD_LEARNER = range(4)

_ATTRIBUTES_SET = 1301

_ATTRIBUTES_PATH = re.compile(rb"/0/members/([0-9a-f]{1,16})/attributes")

_SNAPSHOT_NAME = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.snap")
_MEMBER_PATH = re.compile(r"/0/members/([0-9a-f]{1,16})")


def read_membership(
    path: str, limit_bytes: float | None = None
) -> tuple[EtcdMember, ...] | None:
    """
    Read the cluster's members from the Raft snapshot and WAL, sorted by ID. Blocks.

    :param path: the path of ``member/wal``.
    :param limit_bytes: how much of the log is read; by default `MAXIMUM_LOG_BYTES`.
    :return: None if the snapshots or the log can't be read or understood.
    """
    logged = read_logged_members(path, limit_bytes)
    return None if logged is None else logged.members


@frozen
class LoggedMembers:
    """
    The member list as of the last committed entry of a log.

    :param removed: the members that an entry after the Raft snapshot has removed. Only
        that proves a removal: the list of a learner that catches up lacks it too.
    """

    members: tuple[EtcdMember, ...] = ()
    removed: frozenset[MemberID] = frozenset()


def read_logged_members(
    path: str, limit_bytes: float | None = None, *, as_of: int | None = None
) -> LoggedMembers | None:
    """
    As `read_membership`, with the members that were removed.

    :param as_of: an entry that is known to be committed, in place of the last one. The
        result is None if the Raft snapshot is later.
    """
    snapshots = os.path.join(os.path.dirname(path), "snap")
    try:
        saved = newest_snapshot_membership(snapshots)
        members = _MembershipState({} if saved is None else dict(saved.members))
        after = 0 if saved is None else saved.index
        if as_of is not None and as_of < after:
            return None
        for entry in _entries(path, after, limit_bytes).committed(as_of):
            members.apply(entry)
    except (OSError, WalError, ValueError, RecursionError):
        return None
    listed = tuple(members.by_id[member_id] for member_id in sorted(members.by_id))
    return LoggedMembers(listed, frozenset(members.removed))


@frozen(kw_only=True)
class V2Content:
    """
    The remains of etcd's v2 API in a data directory.

    :param keys: whether the newest Raft snapshot has v2 keys or users.
    :param client_requests: whether the WAL after that snapshot has clients' v2
        requests.
    :param member_requests: whether it has the v2 requests that etcd up to 3.5 writes at
        each start.
    :param unread: why the WAL could not be searched, in which case more may remain.
    """

    keys: bool = False
    client_requests: bool = False
    member_requests: bool = False
    unread: str | None = None


def read_v2_content(path: str, *, read_log: bool) -> V2Content:
    """
    Search the Raft snapshot, and optionally the WAL, for uses of the v2 API. Blocks.

    After an error, the result has what was found until then.

    :param path: the path of ``member/wal``.
    """
    keys = False
    clients = False
    members = False
    try:
        saved = newest_snapshot_membership(os.path.join(os.path.dirname(path), "snap"))
        keys = saved is not None and _has_v2_keys(saved.v2_root)
        if read_log:
            entries = _entries(path, 0 if saved is None else saved.index)
            clients = entries.has_v2_clients
            members = any(
                not entry.is_member_change
                and isinstance(dict(protobuf_fields(entry.data)).get(3), bytes)
                for entry in entries.committed()
            )
    except (OSError, WalError, ValueError, RecursionError) as error:
        unread = str(error) if read_log else None
        return V2Content(keys=keys, client_requests=clients, unread=unread)
    return V2Content(keys=keys, client_requests=clients, member_requests=members)


def read_v2_requests(path: str, after: int, apply: Callable[[bytes], None]) -> None:
    """
    Pass on each request of a v2 client in the WAL, however long that is. Blocks.

    :param path: the path of ``member/wal``.
    :param after: the Raft index after which the search begins.
    :raises WalError: the WAL cannot be read.
    """
    _entries(path, after, inf, apply)


@define(eq=False, repr=False)
class _MembershipState:
    """The cluster's members as of the last Raft entry that was applied."""

    by_id: dict[MemberID, EtcdMember]
    removed: set[MemberID] = field(factory=set, init=False)

    def apply(self, entry: _Entry) -> None:
        """Apply a Raft entry to the member list."""
        if entry.is_member_change:
            self._apply_member_change(entry.data)
        else:
            self._apply_attributes(entry.data)

    def _apply_member_change(self, data: bytes) -> None:
        """
        Apply a Raft configuration change to the member list. Its fields are {id, kind,
        member id, the member as JSON}.
        """
        values = dict(protobuf_fields(data))
        member_id = MemberID(integer_field(values, 3))
        kind = integer_field(values, 2)
        if kind == _REMOVE:
            if self.by_id.pop(member_id, None):  # otherwise etcd refuses the change
                self.removed.add(member_id)
            return
        change = _json_object(values.get(4))
        member = self.by_id.get(member_id)
        if kind == _UPDATE or change.get("isPromote") is True:
            if member is None:
                return
            if kind == _UPDATE:
                member = evolve(member, peer_urls=_urls_of(change.get("peerURLs")))
            else:
                member = evolve(member, role=EtcdRole.VOTER)
            self.by_id[member_id] = member
        elif kind in {_ADD, _ADD_LEARNER}:
            self.by_id[member_id] = member_from_json(
                member_id, change, change, learner=kind == _ADD_LEARNER
            )

    def _apply_attributes(self, data: bytes) -> None:
        """
        Apply a Raft entry that publishes a member's name and client URLs.

        `_ATTRIBUTES` describes its two forms.
        """
        values = dict(protobuf_fields(data))
        path = values.get(3)
        if isinstance(path, bytes):
            match = _ATTRIBUTES_PATH.fullmatch(path)
            if match is None:
                return
            member_id = MemberID(int(match[1], 16))
            name, client_urls = _attributes_of(_json_object(values.get(4)))
        else:
            request = dict(protobuf_fields(bytes_value(values.get(_ATTRIBUTES_SET))))
            member_id = MemberID(integer_field(request, 1))
            texts = [
                (tag, bytes_value(text).decode())
                for tag, text in protobuf_fields(bytes_value(request.get(2)))
            ]
            name = next((text for tag, text in texts if tag == 1), "")
            client_urls = tuple(text for tag, text in texts if tag == 2)  # noqa: PLR2004
        member = self.by_id.get(member_id)
        if member is not None:
            self.by_id[member_id] = evolve(member, name=name, client_urls=client_urls)


def _json_object(value: int | bytes | None) -> _Object:
    document = json.loads(bytes_value(value) or b"{}")
    if not isinstance(document, dict):
        raise WalError(
            "a change of the member list in member/wal is unreadable: it should have"
            " the member's name or URLs as JSON"
        )
    return document


def _entries(
    path: str,
    after: int,
    limit_bytes: float | None = None,
    on_v2_request: Callable[[bytes], None] = lambda _request: None,
) -> _MembershipEntries:
    """Collect the WAL's entries about members whose index is above ``after``."""
    entries = _MembershipEntries(after, limit_bytes or MAXIMUM_LOG_BYTES, on_v2_request)
    for file in _files_after(log_files(path), after):
        with opened(file) as descriptor:
            for block in read_blocks(descriptor):
                entries.add_block(block, descriptor)
    return entries


def _files_after(files: list[str], index: int) -> list[str]:
    """The WAL files that have entries after a Raft index."""
    # A name is <sequence>-<index of the first entry>.wal, with 16 hex digits each.
    firsts = [int(os.path.basename(file)[17:33], 16) for file in files]
    older = [at for at, first in enumerate(firsts) if first <= index + 1]
    if not older:
        raise WalError(
            "entries are missing between the newest Raft snapshot and the WAL"
        )
    return files[older[-1] :]


@frozen
class _Entry:
    """
    A Raft entry that changes the member list.

    :param is_member_change: True for a configuration change of Raft, False for the name
        and client URLs that a member publishes.
    """

    index: int
    is_member_change: bool
    data: bytes


@define(eq=False, repr=False)
class _MembershipEntries:
    """
    Collects the entries of a write-ahead log that change the member list.

    See Note [Finding the entries that matter].

    :param after: only entries after this index are collected.
    """

    _after: int
    _limit_bytes: float
    _on_v2_request: Callable[[bytes], None]
    has_v2_clients: bool = field(default=False, init=False)
    _found: list[_Entry] = field(factory=list, init=False)
    _term: int = field(default=0, init=False)
    _commit: int = field(default=0, init=False)
    _read_bytes: int = field(default=0, init=False)
    _cut_off: bool = field(default=False, init=False)

    def add_block(self, block: Block, descriptor: int) -> None:
        """
        Search a block of the WAL for membership entries and the commit index.

        :param descriptor: the open WAL file that contains the block.
        """
        if self._cut_off and block.record_words:
            raise WalError("a record in the middle of the WAL is damaged")
        self._read_bytes += len(block.content)
        if self._read_bytes > self._limit_bytes:
            raise WalError("the WAL since the newest Raft snapshot is too long to read")
        content = block.content
        match = _entry_pattern(self._term).match
        for word in block.record_words:
            found = match(content, word * 4 + 8)
            if found is not None:
                with self._maybe_cut_off(word == block.record_words[-1]):
                    record = read_record_at(descriptor, block.start + word * 4)
                    self._add_record(record, found.lastgroup)
                match = _entry_pattern(self._term).match
        for word in reversed(block.record_words):
            if content.startswith(_HARD_STATE, word * 4 + 8):
                with self._maybe_cut_off(word == block.record_words[-1]):
                    state = read_record_at(descriptor, block.start + word * 4)
                    self._commit = integer_field(dict(protobuf_fields(state.data)), 3)
                    break

    @contextmanager
    def _maybe_cut_off(self, is_last: bool) -> Iterator[None]:
        """
        Ignore an error in the last record of the WAL, since that record may be cut off.
        """
        try:
            yield
        except WalError:
            if not is_last:
                raise
            self._cut_off = True

    def _add_record(self, record: Record, matched_group: str | None) -> None:
        values = dict(protobuf_fields(record.data))
        index = integer_field(values, 3)
        term = integer_field(values, 2)
        if term != self._term:
            self._term = term
            self._found = [entry for entry in self._found if entry.index < index]
        if index <= self._after or matched_group == _ANOTHER_TERM:
            return
        if matched_group == "client":
            self.has_v2_clients = True
            self._on_v2_request(bytes_value(values.get(4)))
            return
        if len(self._found) >= _MAXIMUM_CHANGES:
            raise WalError("the WAL has too many membership changes to read")
        self._found.append(
            _Entry(index, matched_group == _CHANGES_MEMBERS, bytes_value(values.get(4)))
        )

    def committed(self, as_of: int | None = None) -> Iterator[_Entry]:
        """The membership changes up to ``as_of``, or else up to the commit index."""
        last = self._commit if as_of is None else as_of
        return (entry for entry in self._found if entry.index <= last)


@lru_cache
def _entry_pattern(term: int) -> re.Pattern[bytes]:
    """
    A pattern for the WAL entries that change members or their attributes, that come
    from clients of the v2 API, or whose Raft term is not ``term``.
    """
    same = re.escape(encode_varint(term))
    another = rb"(?P<term>(?:\x08[\x00-\x7f])?\x10(?!" + same + rb"\x18))"
    kinds = b"|".join((_MEMBER_CHANGE, _ATTRIBUTES, _V2_CLIENT, another))
    return re.compile(_RECORD_HEAD + rb"(?:" + kinds + rb")")


@frozen(kw_only=True)
class SnapshotMembership:
    """
    The member list in a Raft snapshot.

    :param index: the Raft index of the snapshot.
    :param v2_root: the root node of etcd's v2 store, as parsed JSON.
    """

    index: int
    members: Mapping[MemberID, EtcdMember]
    v2_root: object = field(repr=False)


def newest_snapshot_membership(path: str) -> SnapshotMembership | None:
    """
    Read the membership in the newest valid snapshot. Blocks.

    :param path: the path of ``member/snap``.
    :return: None if there is no snapshot: etcd makes the first after many entries.
    :raises OSError: the disk fails.
    :raises WalError: there are snapshots, but none is valid.
    """
    try:
        names = filter(_SNAPSHOT_NAME.fullmatch, names_in(path))
    except FileNotFoundError:
        return None
    error: WalError | None = None
    for name in sorted(names, reverse=True)[:_MAXIMUM_SNAPSHOTS]:
        try:
            return _read_snapshot(os.path.join(path, name))
        except WalError as bad:
            error = error or bad
    if error is not None:
        raise error
    return None


def _read_snapshot(path: str) -> SnapshotMembership:
    try:
        content = read_file(path, MAXIMUM_SNAPSHOT_BYTES)
    except ValueError as error:
        raise WalError(str(error)) from error
    try:
        return _parse_snapshot(content or b"")
    except (ValueError, RecursionError) as error:
        raise WalError(
            f"the Raft snapshot {path} does not contain valid JSON"
        ) from error


def _parse_snapshot(content: bytes) -> SnapshotMembership:
    outer = dict(protobuf_fields(content))
    snapshot = bytes_value(outer.get(2))
    if integer_field(outer, 1) != crc32c(0, snapshot):
        raise WalError("a Raft snapshot in member/snap has a wrong checksum")
    inner = dict(protobuf_fields(snapshot))
    store = json.loads(bytes_value(inner.get(1)))
    root = store.get("Root") if isinstance(store, dict) else None
    members = dict(_members_in_store(_child_node(_child_node(root, "0"), "members")))
    if not members:
        raise WalError("a Raft snapshot in member/snap lists no members")
    return SnapshotMembership(
        index=integer_field(dict(protobuf_fields(bytes_value(inner.get(2)))), 2),
        members=members,
        v2_root=root,
    )


def _has_v2_keys(root: object) -> bool:
    """
    Whether etcd's v2 store has keys or users.

    Like IsMetaStoreOnly of etcd 3.6, this ignores names that begin with _.
    """
    folders = [_child_node(root, "1"), *v2_children(_child_node(root, "2")).values()]
    return any(
        not name.startswith("_") for folder in folders for name in v2_children(folder)
    )


def v2_children(node: object) -> _Object:
    """The nodes in a directory of etcd's v2 store, by name."""
    children = node.get("Children") if isinstance(node, dict) else None
    return children if isinstance(children, dict) else {}


def _child_node(node: object, name: str) -> object:
    return v2_children(node).get(name)


def _members_in_store(node: object) -> Iterator[tuple[MemberID, EtcdMember]]:
    children = v2_children(node)
    if len(children) > _MAXIMUM_MEMBERS:
        return
    for child in children.values():
        path = child.get("Path") if isinstance(child, dict) else None
        match = _MEMBER_PATH.fullmatch(path) if isinstance(path, str) else None
        if match is None:
            raise WalError(
                "a Raft snapshot in member/snap lists a member without a valid ID"
            )
        member_id = MemberID(int(match[1], 16))
        raft = _node_value(_child_node(child, "raftAttributes"))
        published = _node_value(_child_node(child, "attributes"))
        learner = bool(raft.get("isLearner"))
        yield member_id, member_from_json(member_id, raft, published, learner=learner)


def _node_value(node: object) -> _Object:
    """The JSON object in a node of etcd's v2 store, empty if there is none."""
    text = node.get("Value") if isinstance(node, dict) else None
    value = json.loads(text) if isinstance(text, str) and text else None
    return value if isinstance(value, dict) else {}


def member_from_json(
    member_id: MemberID, raft: _Object, published: _Object, *, learner: bool
) -> EtcdMember:
    """A member from etcd's ``RaftAttributes`` and ``Attributes``, often one object."""
    name, client_urls = _attributes_of(published)
    return EtcdMember(
        member_id=member_id,
        name=name,
        role=EtcdRole.LEARNER if learner else EtcdRole.VOTER,
        peer_urls=_urls_of(raft.get("peerURLs")),
        client_urls=client_urls,
    )


def _attributes_of(value: _Object) -> tuple[str, tuple[str, ...]]:
    """The name and the client URLs, which a member publishes when it starts."""
    name = value.get("name")
    return name if isinstance(name, str) else "", _urls_of(value.get("clientURLs"))


def _urls_of(value: object) -> tuple[str, ...]:
    """Decode a list of URLs from etcd's JSON description of a member."""
    if not isinstance(value, list):
        return ()
    return tuple(url for url in value if isinstance(url, str))
