"""Values that the tests of payloads share."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path

from attrs import evolve
from hypothesis import strategies as st

from e2d.model import (
    Address,
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    ClusterID,
    ClusterMark,
    DataKind,
    EtcdVersion,
    GossipMember,
    GossipState,
    InitialMember,
    Invitation,
    Joining,
    LogPosition,
    MemberID,
    MemberRef,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
    PeerReport,
    PeerState,
    SeenPosition,
    Voter,
    VoterList,
    mark_cluster,
)

FIXTURES = Path(__file__).parents[1] / "fixtures" / "original"

GOSSIP = Address("10.0.0.1", 7980)

META = NodeMeta(
    name=NodeName("n1"),
    client_url="https://10.0.0.1:2379",
    peer_url="https://10.0.0.1:2380",
    status=NodeStatus.RUNNING,
    node_id=NodeID("00112233445566ff"),
    e2d_version="1.0.0",
    etcd_version=EtcdVersion(3, 5, 16),
    cluster=mark_cluster("blue", "l1"),
    data=MemberRef(
        cluster_id=ClusterID(0xEF5D7F3A0F6D4CBE), member_id=MemberID(0x502D1C5A97D7BA5F)
    ),
)

NEWBORN = evolve(
    META,
    status=NodeStatus.PENDING,
    etcd_version=None,
    cluster=mark_cluster("blue", None),
    data=None,
)
"""A node that knows nothing yet but itself."""

REPORT = PeerReport(
    node_id=NodeID("00112233445566ff"),
    name=NodeName("n1"),
    incarnation=3,
    sequence=1,
    cluster_name="blue",
)

FOUNDERS = tuple(
    InitialMember(
        node_id=NodeID(f"{number:016x}"),
        name=NodeName(f"n{number}"),
        peer_url=f"http://10.0.0.{number}:2380",
    )
    for number in (1, 2, 3)
)

PROPOSAL = BootstrapProposal(
    proposal_id="00112233445566778899aabbccddeeff",
    cluster_name="blue",
    lineage="0123456789abcdef",
    generation=1,
    required_size=3,
    proposer=FOUNDERS[0].node_id,
    members=FOUNDERS,
)

INVITATION = Invitation(
    node_id=NodeID("00000000000000aa"),
    joining=Joining(
        cluster_id=ClusterID(0xEF5D7F3A0F6D4CBE),
        member_id=MemberID(0x502D1C5A97D7BA5F),
        lineage="0123456789abcdef",
        peers=((NodeName("n1"), "http://10.0.0.1:2380"),),
    ),
)

PEER_STATE = PeerState(
    data=DataKind.NEVER_WRITTEN,
    member=MemberRef(cluster_id=ClusterID(7), member_id=MemberID(8)),
    required_size=3,
    bootstrap_record=BootstrapRecord(
        proposal=PROPOSAL,
        phase=BootstrapPhase.COMMITTED,
        withdrawn=("ffeeddccbbaa99887766554433221100",),
    ),
    store="s3:0011223344556677",
    paused=True,
    unanswered=(MemberID(9), MemberID(10)),
    invitation=INVITATION,
    seen_positions=(
        SeenPosition(
            cluster_id=ClusterID(7), member_id=MemberID(9), term=2, index=1 << 40
        ),
    ),
    data_holders=(NodeName("n4"),),
    voter_list=VoterList(
        cluster_id=ClusterID(7),
        last=LogPosition(term=2, index=1 << 40),
        voters=(
            Voter(
                member_id=MemberID(8),
                name="n1",
                peer_urls=("http://10.0.0.1:2380",),
            ),
            Voter(member_id=MemberID(9), name=None, peer_urls=()),
        ),
    ),
    max_learners=3,
)

_URL = f"https://{'h' * 60}.example.com:2380"

LARGEST = PeerState(
    data=DataKind.HOLDS,
    member=MemberRef(
        cluster_id=ClusterID((1 << 64) - 1), member_id=MemberID((1 << 64) - 1)
    ),
    required_size=9,
    bootstrap_record=BootstrapRecord(
        proposal=evolve(
            PROPOSAL,
            required_size=9,
            members=tuple(
                InitialMember(
                    node_id=NodeID(f"{number:016x}"),
                    name=NodeName(f"{number}" * 64),
                    peer_url=_URL,
                )
                for number in range(1, 10)
            ),
        ),
        phase=BootstrapPhase.STARTED,
        withdrawn=tuple(f"{number:032x}" for number in range(64)),
    ),
    store="s" * 64,
    unanswered=tuple(MemberID((1 << 64) - number) for number in range(1, 65)),
    invitation=evolve(
        INVITATION,
        joining=evolve(
            INVITATION.joining,
            peers=tuple((NodeName(f"{number}" * 64), _URL) for number in range(1, 10)),
        ),
    ),
    seen_positions=tuple(
        SeenPosition(
            cluster_id=ClusterID((1 << 64) - 1),
            member_id=MemberID((1 << 64) - number),
            term=(1 << 64) - 1,
            index=(1 << 64) - 1,
        )
        for number in range(1, 65)
    ),
    data_holders=tuple(NodeName(f"{number:x}" * 128) for number in range(16)),
    voter_list=VoterList(
        cluster_id=ClusterID((1 << 64) - 1),
        last=LogPosition(term=(1 << 64) - 1, index=(1 << 64) - 1),
        voters=tuple(
            Voter(
                member_id=MemberID((1 << 64) - number),
                name=f"{number}" * 64,
                peer_urls=(_URL,),
            )
            for number in range(1, 10)
        ),
    ),
)
"""As much as a cluster of nine has to say, with long names."""


def gossip_member(**changes: object) -> GossipMember:
    """A live node without metadata, except for the given fields."""
    member = GossipMember(
        name=NodeName("n1"),
        gossip_state=GossipState.ALIVE,
        address=GOSSIP,
        incarnation=1,
        since=0.0,
        meta=None,
    )
    return evolve(member, **changes)


@cache
def seen(kind: str) -> list[dict[str, object]]:
    """Payloads of the original as another peer received them, with their meaning."""
    content = json.loads((FIXTURES / "gob.json").read_text("utf-8"))
    found = content[kind]
    assert isinstance(found, list)
    return found


# -- what may be anything ---------------------------------------------------------


def texts(maximum: int = 20) -> st.SearchStrategy[str]:
    """Text in one line, not empty."""
    letters = st.characters(categories=["L", "N", "P", "S"])
    return st.text(letters, min_size=1, max_size=maximum)


def metas() -> st.SearchStrategy[NodeMeta]:
    """Any metadata of a node of e2d."""
    numbers = st.integers(0, (1 << 64) - 1)
    identifiers = st.integers(1, (1 << 64) - 1)
    marks = st.binary(min_size=8, max_size=8)
    urls = st.builds(
        "{}://{}:{}".format,
        st.sampled_from(["http", "https"]),
        st.from_regex(r"[a-z0-9.\[\]:-]{1,40}", fullmatch=True),
        st.integers(0, 65535),
    )
    return st.builds(
        NodeMeta,
        name=texts(),
        client_url=urls,
        peer_url=urls,
        status=st.none() | st.sampled_from(NodeStatus),
        node_id=marks.map(bytes.hex),
        e2d_version=texts(),
        etcd_version=st.none() | st.builds(EtcdVersion, numbers, numbers, numbers),
        cluster=st.builds(ClusterMark, name=marks, lineage=st.none() | marks),
        data=st.none()
        | st.builds(MemberRef, cluster_id=identifiers, member_id=identifiers),
    )


def reports() -> st.SearchStrategy[PeerReport]:
    """Any report."""
    numbers = st.integers(0, (1 << 64) - 1)
    return st.builds(
        PeerReport,
        node_id=st.binary(min_size=8, max_size=8).map(bytes.hex),
        name=texts(),
        incarnation=numbers,
        sequence=numbers,
        cluster_name=texts(),
        state=st.none() | peer_states(),
    )


def electorates() -> st.SearchStrategy[VoterList]:
    """Any that others read as it is."""
    identifiers = st.integers(1, (1 << 64) - 1)
    numbers = st.integers(0, (1 << 64) - 1)
    urls = st.from_regex(r"https?://[a-z0-9.:-]{1,40}", fullmatch=True)
    voters = st.builds(
        Voter,
        member_id=identifiers,
        name=st.none() | texts(),
        peer_urls=st.lists(urls, max_size=4).map(tuple),
    )
    return st.builds(
        VoterList,
        cluster_id=identifiers,
        last=st.builds(LogPosition, term=numbers, index=numbers),
        voters=st.lists(
            voters, min_size=1, max_size=5, unique_by=lambda each: each.member_id
        ).map(tuple),
    )


def peer_states() -> st.SearchStrategy[PeerState]:
    """Any state that others read as it is."""
    identifiers = st.integers(1, (1 << 64) - 1)
    node_ids = st.binary(min_size=8, max_size=8).map(bytes.hex)
    founding_ids = st.binary(min_size=16, max_size=16).map(bytes.hex)
    urls = st.from_regex(r"https?://[a-z0-9.:-]{1,40}", fullmatch=True)
    joinings = st.builds(
        Joining,
        cluster_id=identifiers,
        member_id=identifiers,
        lineage=st.none() | texts(),
        peers=st.lists(st.tuples(texts(), urls), max_size=5).map(tuple),
    )
    return st.builds(
        PeerState,
        data=st.none() | st.sampled_from(DataKind),
        member=st.none()
        | st.builds(MemberRef, cluster_id=identifiers, member_id=identifiers),
        required_size=st.integers(0, 9),
        bootstrap_record=st.none()
        | st.builds(
            _agreement,
            st.none() | proposals(),
            st.sampled_from(BootstrapPhase),
            st.lists(founding_ids, max_size=5).map(tuple),
        ),
        store=st.none() | texts(15),
        paused=st.booleans(),
        unanswered=st.lists(identifiers, max_size=5).map(tuple),
        invitation=st.none()
        | st.builds(Invitation, node_id=node_ids, joining=joinings),
        seen_positions=st.lists(
            st.builds(
                SeenPosition,
                cluster_id=identifiers,
                member_id=identifiers,
                term=identifiers,
                index=identifiers,
            ),
            max_size=5,
        ).map(tuple),
        data_holders=st.lists(texts(), max_size=5).map(tuple),
        voter_list=st.none() | electorates(),
        cannot_act=st.booleans(),
        max_learners=st.integers(1, 9),
    )


def proposals() -> st.SearchStrategy[BootstrapProposal]:
    """Any proposal."""
    node_ids = st.binary(min_size=8, max_size=8).map(bytes.hex)
    return st.builds(
        _founding,
        st.binary(min_size=16, max_size=16).map(bytes.hex),
        texts(),
        node_ids,
        st.integers(1, (1 << 63) - 1),
        st.sets(node_ids, min_size=1, max_size=9),
    )


def _founding(
    founding_id: str, name: str, lineage: str, generation: int, ids: set[str]
) -> BootstrapProposal:
    ordered = [NodeID(each) for each in sorted(ids)]
    return BootstrapProposal(
        proposal_id=founding_id,
        cluster_name=name,
        lineage=lineage,
        generation=generation,
        required_size=len(ordered),
        proposer=ordered[-1],
        members=tuple(
            evolve(FOUNDERS[0], node_id=each, name=NodeName(each)) for each in ordered
        ),
    )


def _agreement(
    proposal: BootstrapProposal | None,
    phase: BootstrapPhase,
    withdrawn: tuple[str, ...],
) -> BootstrapRecord:
    return BootstrapRecord(
        proposal=proposal,
        phase=None if proposal is None else phase,
        withdrawn=withdrawn,
    )
