"""
Encodes and decodes e2d's gossip payloads: metadata, push/pull state and broadcasts.

Note [A ring with the original]
    With ``gossip.compat`` everything is in the formats of the original e2d, so that its
    nodes can read it. Metadata is its ``Member``. The user state of a push/pull is its
    ``statusMsg``, which its 1.0 line reads and 0.4 ignores. Each change of status is
    also broadcast as ``statusMsg``, because the original's nodes trust that more than
    metadata. What nodes of this e2d tell each other is in a field that the original
    skips. So a node without this field is an original.

    The original creates a cluster of all nodes whose metadata it can read, and our
    nodes take no part in that. So a node without data encodes its metadata in our own
    format, which the original cannot read.
"""

from __future__ import annotations

from attrs import evolve, frozen

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.codec.arrays import is_packed, read_text, read_url
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.codec.metadata import (
    MAX_METADATA_BYTES,
    check_length,
    decode_inner_meta,
    decode_meta,
    encode_inner_meta,
    encode_meta,
)
from e2d.gossip.codec.reports import decode_report, encode_report
from e2d.gossip.original.messages import (
    OriginalMember,
    StatusMessage,
    decode_member,
    decode_status,
    encode_member,
    encode_status,
    original_status,
)
from e2d.model import (
    Address,
    ClusterID,
    EtcdVersion,
    MemberID,
    MemberRef,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
    OriginalMeta,
    PeerReport,
    UndecodableMeta,
)

GossipMeta = NodeMeta | OriginalMeta | UndecodableMeta

_MAX_ID = (1 << 64) - 1


def _largest_meta(meta: NodeMeta) -> NodeMeta:
    """A copy of a node's metadata in which each changing field has its largest size."""
    return evolve(
        meta,
        status=NodeStatus.RUNNING,
        etcd_version=EtcdVersion(255, 255, 255),
        cluster=evolve(meta.cluster, lineage=meta.cluster.name),
        data=MemberRef(cluster_id=ClusterID(_MAX_ID), member_id=MemberID(_MAX_ID)),
    )


@frozen
class Payloads:
    """
    Encodes and decodes e2d's gossip payloads, in Go e2d's formats if necessary.

    :param compat: which original e2d shares the ring, None for none.
    """

    _compat: GossipCompatibility | None

    def metadata(self, meta: NodeMeta, gossip_address: Address) -> bytes:
        """
        Encode this node's gossip metadata.

        :param gossip_address: the advertised address of this node's gossip port.
        :raises MetadataTooLong: it does not fit into gossip.
        """
        if self._compat is None or meta.data is None:
            metadata = encode_meta(meta)
        else:
            metadata = encode_member(
                OriginalMember(
                    name=meta.name,
                    client_url=meta.client_url,
                    peer_url=meta.peer_url,
                    gossip_addr=str(gossip_address),
                    status=original_status(meta.status),
                    extra=encode_inner_meta(meta),
                )
            )
        check_length(metadata, meta)
        return metadata

    def check_largest_metadata(self, meta: NodeMeta, gossip_address: Address) -> None:
        """
        Check that this node's metadata fits gossip's size limit even at its largest.

        :param meta: the metadata at the start.
        :raises MetadataTooLong: it would not at some time, so the node must not start.
        """
        self.metadata(_largest_meta(meta), gossip_address)

    def read_metadata(self, metadata: bytes) -> GossipMeta | None:
        """
        Decode the gossip metadata of a node. Invalid metadata gives an
        `UndecodableMeta`.

        :return: None if there is none, as in the first alive message of a Go e2d node.
        """
        if not metadata:
            return None
        try:
            return self._read_metadata(metadata)
        except PayloadError as error:
            return UndecodableMeta(reason=str(error))

    def _read_metadata(self, metadata: bytes) -> GossipMeta:
        if len(metadata) > MAX_METADATA_BYTES:
            raise PayloadError(f"the metadata has more than {MAX_METADATA_BYTES} bytes")
        if self._compat is None or is_packed(metadata):
            return decode_meta(metadata)
        member = decode_member(metadata)
        if member.extra:
            return decode_inner_meta(
                member.extra,
                name=member.name,
                client_url=member.client_url,
                peer_url=member.peer_url,
            )
        return OriginalMeta(
            name=NodeName(read_text(member.name, "the name")),
            client_url=read_url(member.client_url, "the client URL"),
            peer_url=read_url(member.peer_url, "the peer URL"),
            status=member.status.to_node_status(),
        )

    def push_pull_state(self, report: PeerReport, status: NodeStatus) -> bytes:
        """Encode this node's report as the payload of a gossip state exchange."""
        packed = encode_report(report)
        if self._compat is None:
            return packed
        return encode_status(
            StatusMessage(
                name=report.name, status=original_status(status), extra=packed
            )
        )

    def read_state(self, state: bytes) -> PeerReport | StatusMessage | None:
        """
        Decode the payload that a peer attached to a gossip state exchange.

        :return: None if there is none, as from Go e2d 0.4; a status from Go e2d 1.0.
        :raises PayloadError: it cannot be read.
        """
        if not state:
            return None
        if self._compat is None:
            return decode_report(state)
        message = decode_status(state)
        return decode_report(message.extra) if message.extra else message

    def state_author(self, state: bytes) -> NodeID | None:
        """The id of the node that wrote a state exchange's payload; None if unknown."""
        try:
            content = self.read_state(state)
        except PayloadError:
            return None
        return content.node_id if isinstance(content, PeerReport) else None

    def status_message(self, name: NodeName, status: NodeStatus) -> bytes | None:
        """
        Encode the broadcast that announces this node's status to nodes of Go e2d.

        :return: None without ``gossip.compat``: other nodes see the status in the
            metadata.
        """
        if self._compat is None:
            return None
        return encode_status(StatusMessage(name=name, status=original_status(status)))

    def read_status_message(self, payload: bytes) -> StatusMessage:
        """
        Decode a status broadcast from a node of Go e2d.

        :raises PayloadError: it is no status message, or ``gossip.compat`` is not set.
        """
        if self._compat is None:
            raise PayloadError(
                "broadcasts are accepted only from Go e2d, and only with gossip.compat"
            )
        return decode_status(payload)
