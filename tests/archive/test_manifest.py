"""Tests of `e2d.archive.manifest`."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import (
    ClusterHeartbeat,
    KeyHash,
    Manifest,
    Route,
    decode_heartbeat,
    decode_manifest,
    encode_heartbeat,
    encode_manifest,
)
from e2d.archive.names import ClusterFolder
from e2d.model import ClusterID, EtcdMember, EtcdRole, MemberID, Revision

MANIFEST = Manifest(
    name="11ea9e0000000000/000001-00000000000000c1/x",
    cluster_name="e2d",
    member_id="00000000000000a1",
    revision=Revision(47),
    taken_at=datetime(2026, 1, 31, 18, 0, 1, tzinfo=UTC),
    etcd_version="3.5.16",
    e2d_version="0.1.0",
    snapshot_bytes=24608,
    stored_bytes=700,
    stored_sha256="ab" * 32,
    previous="0badf00d",
    keys=({"kind": "secret", "for": "secret 1"},),
)


class ManifestTests(SynchronousTestCase):
    """`encode_manifest`, `decode_manifest`."""

    def test_and_back(self) -> None:
        """A decoded manifest equals the encoded one, whether signed or not."""
        for manifest in [MANIFEST, evolve(MANIFEST, previous=None, keys=())]:
            unsigned = encode_manifest(manifest, None)
            self.assertEqual(decode_manifest(unsigned, ()), manifest)
            signed = encode_manifest(manifest, b"key")
            self.assertEqual(decode_manifest(signed, ()), manifest)
            self.assertEqual(decode_manifest(signed, (b"other", b"key")), manifest)

    def test_edited(self) -> None:
        """Each changed, added, removed or foreign part of a manifest is noticed."""
        document = json.loads(encode_manifest(MANIFEST, b"key"))
        edits = [{**document, key: "x"} for key in document]
        edits.append({**document, "more": 1})
        edits.extend(
            {name: value for name, value in document.items() if name != key}
            for key in document
            if key != "format"
        )
        for edited in edits:
            with self.assertRaises(ArchiveError):
                decode_manifest(json.dumps(edited).encode(), (b"key",))
        with self.assertRaises(ArchiveError):
            decode_manifest(encode_manifest(MANIFEST, b"other"), (b"key",))

    def test_written_otherwise(self) -> None:
        """The signature does not depend on spaces or on the order of keys."""
        document = json.loads(encode_manifest(MANIFEST, b"key"))
        text = json.dumps(dict(reversed(document.items())), indent=8)
        self.assertEqual(decode_manifest(text.encode(), (b"key",)), MANIFEST)

    def test_strange(self) -> None:
        """Any bytes are decoded, or raise `ArchiveError` with one line."""
        document = json.loads(encode_manifest(MANIFEST, None))
        strange = [b"", b"{", b"[]", b"\xff", b"[" * 100_000, b" " * 70_000]
        early = "0001-01-01T00:00:00+23:59"
        values = [None, -1, "", [], [1], True, 10**30, "2026-01-01", early]
        strange.extend(
            json.dumps({**document, key: value}).encode()
            for key in document
            for value in values
        )
        for content in strange:
            try:
                decode_manifest(content, ())
            except ArchiveError as error:
                self.assertNotIn("\n", str(error))

    def test_large_numbers(self) -> None:
        """Numbers that are larger than etcd's are refused."""
        document = json.loads(encode_manifest(MANIFEST, None))
        for key in ["revision", "snapshot_bytes", "stored_bytes"]:
            with self.assertRaises(ArchiveError):
                decode_manifest(json.dumps({**document, key: 10**400}).encode(), ())

    def test_strange_signature(self) -> None:
        """A signature that can't be encoded is a wrong signature."""
        document = {
            **json.loads(encode_manifest(MANIFEST, None)),
            "signature": "\ud800",
        }
        with self.assertRaises(ArchiveError):
            decode_manifest(json.dumps(document).encode(), (b"key",))


FOLDER = ClusterFolder(
    lineage="11ea9e0000000000", generation=1, cluster_id=ClusterID(0xC1)
)
VOTER = EtcdMember(
    member_id=MemberID(0xA1), name="n1", peer_urls=("http://10.0.0.1:2380",)
)
HEARTBEAT = ClusterHeartbeat(
    folder=FOLDER,
    cluster_name="e2d",
    revision=Revision(47),
    written_at=datetime(2026, 1, 31, 18, 0, 1, tzinfo=UTC),
    beat="0badf00d",
    members=(VOTER,),
)


class HeartbeatTests(SynchronousTestCase):
    """`encode_heartbeat`, `decode_heartbeat`."""

    def test_and_back(self) -> None:
        """A decoded heartbeat has the voters, and no learners."""
        learner = evolve(VOTER, member_id=MemberID(0xA2), role=EtcdRole.LEARNER)
        content = encode_heartbeat(evolve(HEARTBEAT, members=(VOTER, learner)), b"key")
        self.assertEqual(decode_heartbeat(content, FOLDER, (b"key",)), HEARTBEAT)
        with self.assertRaises(ArchiveError):
            decode_heartbeat(content, FOLDER, (b"other",))

    def test_instance_ids(self) -> None:
        """They are one more key of a voter, in the same format."""
        beat = evolve(HEARTBEAT, instances=((VOTER.member_id, "i-1"),))
        content = encode_heartbeat(beat, None)
        document = json.loads(encode_heartbeat(HEARTBEAT, None))
        document["voters"][0]["instance_id"] = "i-1"
        self.assertEqual(json.loads(content), document)
        self.assertEqual(decode_heartbeat(content, FOLDER, ()), beat)
        junk = content.replace(b'"i-1"', b"[]")
        self.assertEqual(decode_heartbeat(junk, FOLDER, ()), HEARTBEAT)

    def test_instance_scopes(self) -> None:
        """A scope stands beside the unchanged id, and an invalid one is ignored."""
        plain = evolve(HEARTBEAT, instances=((VOTER.member_id, "i-1"),))
        beat = evolve(plain, scopes=(("i-1", "1/north"),))
        content = encode_heartbeat(beat, None)
        document = json.loads(encode_heartbeat(plain, None))
        document["voters"][0]["instance_scope"] = "1/north"
        self.assertEqual(json.loads(content), document)
        self.assertEqual(decode_heartbeat(content, FOLDER, ()), beat)
        junk = content.replace(b'"1/north"', b"[]")
        self.assertEqual(decode_heartbeat(junk, FOLDER, ()), plain)

    def test_without_a_name(self) -> None:
        """The first heartbeats had no folder, size, interval or snapshot."""
        document = json.loads(encode_heartbeat(HEARTBEAT, None))
        for key in ["name", "size", "interval", "snapshot"]:
            del document[key]
        content = json.dumps(document).encode()
        self.assertEqual(decode_heartbeat(content, FOLDER, ()), HEARTBEAT)

    def test_of_another_cluster(self) -> None:
        """A heartbeat that was copied to another folder is refused."""
        other = evolve(FOLDER, generation=2)
        with self.assertRaisesRegex(ArchiveError, "another cluster"):
            decode_heartbeat(encode_heartbeat(HEARTBEAT, None), other, ())

    def test_strange(self) -> None:
        """Any document is decoded, or raises `ArchiveError`."""
        document = json.loads(encode_heartbeat(HEARTBEAT, None))
        voter = document["voters"][0]
        voters = [
            [{**voter, key: value}] for key in voter for value in (None, "x", [1])
        ]
        strange = [{**document, "voters": each} for each in (*voters, [1], "n1")]
        strange += [{**document, key: None} for key in document]
        for each in strange:
            try:
                decode_heartbeat(json.dumps(each).encode(), FOLDER, ())
            except ArchiveError as error:
                self.assertNotIn("\n", str(error))


AT = datetime(2026, 2, 1, tzinfo=UTC)
DRILLED = evolve(
    MANIFEST,
    key_hash=KeyHash(value=7, revision=47, compact_revision=40),
    verified_at=AT,
)


class DrilledTests(SynchronousTestCase):
    """The fields of drills."""

    def test_released(self) -> None:
        """The stored form stays the same; the first one did not name its signer."""
        released = Path(__file__).parents[1] / "fixtures/released"
        first = (released / "drilled-manifest-1.json").read_bytes()
        second = (released / "manifest-with-signer-1.json").read_bytes()
        self.assertEqual(decode_manifest(first, [b"key"]), DRILLED)
        self.assertEqual(decode_manifest(second, [b"key"]), DRILLED)
        self.assertEqual(encode_manifest(DRILLED, b"key"), second)


WITH_USERS = evolve(
    MANIFEST, ended_at=AT, auth=AuthState(5, enabled=False), auth_was_on=4
)
WITH_RAFT = evolve(
    HEARTBEAT,
    raft_term=3,
    raft_index=60,
    recorded_at=40,
    auth_was_on=4,
    follows={str(FOLDER): ["0badf00d", 47]},
    address="10.0.0.1:2380",
)


class LaterFieldsTests(SynchronousTestCase):
    """The fields that followed e2d 1.0 stay as they are stored."""

    released = Path(__file__).parents[1] / "fixtures/released"

    def test_manifest(self) -> None:
        """Its end, and its users."""
        stored = (self.released / "manifest-with-auth-1.json").read_bytes()
        self.assertEqual(decode_manifest(stored, [b"key"]), WITH_USERS)

    def test_manifest_with_term(self) -> None:
        """The Raft term, which the signature covers."""
        stored = (self.released / "manifest-with-term-1.json").read_bytes()
        manifest = evolve(WITH_USERS, raft_term=7)
        self.assertEqual(decode_manifest(stored, [b"key"]), manifest)
        self.assertEqual(encode_manifest(manifest, b"key"), stored)

    def test_heartbeat(self) -> None:
        """Raft's position, and the generations before."""
        stored = (self.released / "heartbeat-with-raft-1.json").read_bytes()
        self.assertEqual(decode_heartbeat(stored, FOLDER, [b"key"]), WITH_RAFT)

    def test_heartbeat_with_route(self) -> None:
        """The writer's way to the store, which the signature covers."""
        stored = (self.released / "heartbeat-with-route-1.json").read_bytes()
        route = Route(url_id="0123456789abcdef", store_id="fedcba9876543210")
        self.assertEqual(decode_heartbeat(stored, FOLDER, [b"key"]).route, route)
        self.assertEqual(
            encode_heartbeat(evolve(WITH_RAFT, route=route), b"key"), stored
        )
        edited = stored.replace(b"fedc", b"0000")
        self.assertRaises(ArchiveError, decode_heartbeat, edited, FOLDER, [b"key"])

    def test_heartbeat_with_remote_clients(self) -> None:
        """Whether clients are served beyond loopback."""
        stored = (self.released / "heartbeat-with-clients-1.json").read_bytes()
        beat = evolve(WITH_RAFT, has_remote_clients=True)
        self.assertEqual(decode_heartbeat(stored, FOLDER, [b"key"]), beat)
        self.assertEqual(encode_heartbeat(beat, b"key"), stored)

    def test_heartbeat_with_scope(self) -> None:
        """The account and region of a voter's instance."""
        stored = (self.released / "heartbeat-with-scope-1.json").read_bytes()
        heartbeat = decode_heartbeat(stored, FOLDER, [b"key"])
        self.assertEqual(heartbeat.scopes, (("i-1", "123456789012/eu-west-1"),))
