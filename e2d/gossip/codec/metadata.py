"""Encodes the metadata of a node of e2d, which the ring gossips to all nodes."""

from __future__ import annotations

from collections.abc import Sequence

from e2d.gossip.codec.arrays import (
    Cursor,
    pack,
    read_bytes,
    read_number,
    read_text,
    read_url,
    unpack,
)
from e2d.gossip.codec.errors import MetadataTooLong, PayloadError
from e2d.model import (
    ClusterID,
    ClusterMark,
    EtcdVersion,
    MemberID,
    MemberRef,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
)

MAX_METADATA_BYTES = 512
"""
The maximum size of a node's gossip metadata.

This is memberlist's limit: a Go peer with more metadata would crash.
"""

_ID_BYTES = 8
_VERSION_PARTS = 3
_VALUE_COUNT = 11
_OUTER_COUNT = 3
"""The number of leading metadata fields (name and URLs) that Go e2d has too."""

_NO_STATUS = 0
_STATUS_NUMBERS = {
    NodeStatus.PENDING: 1,
    NodeStatus.RUNNING: 2,
    NodeStatus.STOPPING: 3,
    NodeStatus.FAILED: 4,
    NodeStatus.LEARNING: 5,
}
_STATUSES = {number: status for status, number in _STATUS_NUMBERS.items()}


def encode_meta(meta: NodeMeta) -> bytes:
    """Encode a node's gossip metadata. `check_length` checks that the result fits."""
    return pack((meta.name, meta.client_url, meta.peer_url, *_inner_values(meta)))


def encode_inner_meta(meta: NodeMeta) -> bytes:
    """
    Encode a node's gossip metadata without its name and URLs.

    The result is embedded in Go e2d's metadata format, which has those fields already.
    """
    return pack((None, None, None, *_inner_values(meta)))


def decode_meta(data: bytes) -> NodeMeta:
    """
    Decode a node's gossip metadata.

    :raises PayloadError: it is invalid, or has another format.
    """
    return _read_meta(unpack(data, _VALUE_COUNT, MAX_METADATA_BYTES))


def decode_inner_meta(
    data: bytes, *, name: str, client_url: str, peer_url: str
) -> NodeMeta:
    """
    Decode gossip metadata that was encoded without the name and URLs, and add those.

    :raises PayloadError: the metadata, the name or a URL is invalid.
    """
    values = unpack(data, _VALUE_COUNT, MAX_METADATA_BYTES)
    return _read_meta((name, client_url, peer_url, *values[_OUTER_COUNT:]))


def check_length(metadata: bytes, meta: NodeMeta) -> None:
    """
    Check that a node's encoded metadata is within the size limit of gossip.

    :param meta: the content of the metadata.
    :raises MetadataTooLong: it does not fit; the error says what to shorten.
    """
    if len(metadata) <= MAX_METADATA_BYTES:
        return
    parts = (
        (meta.name, "its name", "set a shorter `overrideName`"),
        (
            meta.client_url,
            "the client URL",
            "advertise a shorter host in `clientAddr`",
        ),
        (meta.peer_url, "the peer URL", "advertise a shorter host in `peerAddr`"),
    )
    longest, part, remedy = max(parts, key=lambda candidate: len(candidate[0].encode()))
    raise MetadataTooLong(
        f"this node's gossip metadata would take {len(metadata)} bytes, but the limit"
        f" is {MAX_METADATA_BYTES}, and {part} takes {len(longest.encode())} of them;"
        f" {remedy}, to save at least {len(metadata) - MAX_METADATA_BYTES} bytes"
    )


def _inner_values(meta: NodeMeta) -> Sequence[object]:
    version = meta.etcd_version
    data = meta.data
    cluster = meta.cluster
    return (
        _NO_STATUS if meta.status is None else _STATUS_NUMBERS[meta.status],
        bytes.fromhex(meta.node_id),
        meta.e2d_version,
        None if version is None else [version.major, version.minor, version.patch],
        cluster.name,
        cluster.lineage,
        None if data is None else data.cluster_id,
        None if data is None else data.member_id,
    )


def _read_meta(values: Sequence[object]) -> NodeMeta:
    fields = Cursor(values)
    return NodeMeta(
        name=NodeName(read_text(fields.pull(), "the name")),
        client_url=read_url(fields.pull(), "the client URL"),
        peer_url=read_url(fields.pull(), "the peer URL"),
        # None for a status that only a newer version knows.
        status=_STATUSES.get(read_number(fields.pull(), "the status")),
        node_id=NodeID(read_bytes(fields.pull(), "the node id", _ID_BYTES).hex()),
        e2d_version=read_text(fields.pull(), "the version of e2d"),
        etcd_version=fields.pull_optional(_read_etcd_version),
        cluster=ClusterMark(
            name=read_bytes(fields.pull(), "the hash of the cluster's name", _ID_BYTES),
            lineage=fields.pull_optional(read_bytes, "the lineage's hash", _ID_BYTES),
        ),
        data=_read_data_summary(cluster_id=fields.pull(), member_id=fields.pull()),
    )


def _read_etcd_version(value: object) -> EtcdVersion:
    if not isinstance(value, list) or len(value) != _VERSION_PARTS:
        raise PayloadError("the version of etcd is not three numbers")
    return EtcdVersion(*(read_number(part, "the version of etcd") for part in value))


def _read_data_summary(cluster_id: object, member_id: object) -> MemberRef | None:
    if cluster_id is None and member_id is None:
        return None
    if not cluster_id or not member_id:
        raise PayloadError("the data's cluster id or member id is missing")
    return MemberRef(
        cluster_id=ClusterID(read_number(cluster_id, "the cluster id")),
        member_id=MemberID(read_number(member_id, "the member id")),
    )
