"""A new cluster is made from the data of a real member that was killed."""

from __future__ import annotations

import hashlib
import json
import os
import signal
import socket
from functools import partial
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SkipTest

from e2d.etcd.data.database import read_entry_beyond
from e2d.etcd.data.wal import ENTRY_RECORD, log_files, read_newest_head
from e2d.etcd.data.wal_commit import _message, append_records
from e2d.etcd.data.wal_tail import read_tail, records_backwards
from e2d.interfaces import JobFailed
from e2d.model import ClusterID, LogPosition, SurvivorSource
from e2d.rpc import methods
from tests.harness.etcd.damages import cut_log_after
from tests.harness.etcd.etcds import EtcdLine, Node
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.etcd.scratch import ScratchTestCase, eventually, processes_in
from tests.harness.machines.other_user import listeners_of, open_to_nobody
from tests.harness.watching import until
from tests.options import long


def _digests(directory: Path) -> dict[Path, bytes]:
    files = [each for each in directory.rglob("*") if each.is_file()]
    return {each: hashlib.sha256(each.read_bytes()).digest() for each in files}


class SurvivorCase(ScratchTestCase):
    """A cluster of which one member's disk is left."""

    def survives(self, node: Node) -> None:
        """Kill all members, and go on with the disk of one."""
        for each in self.etcds.nodes:
            each.kill()
        self.settings["dataDir"] = str(self.root / node.name)
        self.member = self.root / node.name / "member"
        self.wal = str(self.member / "wal")

    def source(self) -> SurvivorSource:
        """What the survivor reports."""
        last = read_tail(self.wal)
        assert last is not None
        last = read_entry_beyond(f"{self.member}/snap/db", last) or last
        return SurvivorSource(read_newest_head(self.wal).cluster_id, last)

    def lose_commit_index(self) -> None:
        """Cut the log after its last entry, as a power cut may: Raft needs no more."""
        end = None
        for record, offset in records_backwards(self.wal):
            if record.kind == ENTRY_RECORD:
                break
            end = offset
        if end is not None:
            os.truncate(log_files(self.wal)[-1], end)

    async def recovered(self, key: bytes) -> None:
        """The new cluster has a key, and only itself as a member; no peer is dialed."""
        ports = [int(each.peer_url.rpartition(":")[2]) for each in self.etcds.nodes]
        peers = [socket.create_server(("127.0.0.1", port)) for port in ports]
        for each in peers:
            self.addCleanup(each.close)
            each.settimeout(0)
        data = await self.prepare(self.source())
        for each in peers:
            self.assertRaises(BlockingIOError, each.accept)
            each.close()
        self.assertNotEqual(data.cluster_id, self.source().cluster_id)
        self.assertEqual((data.old_members, os.listdir(self.work)), ((), ["member"]))
        async with self.tools().boot(str(self.work)) as client:
            self.assertIsNotNone(await client.get(key))
            members = await client.members()
        self.assertEqual([each.member_id for each in members], [data.member_id])


@on_each_line
class AheadOfLogTests(SurvivorCase):
    """The survivor's database has entries that its WAL lacks."""

    def cut_log(self, last: LogPosition) -> None:
        """Cut the log after an entry, and check that the database has more."""
        cut_log_after(self.wal, last.index)
        self.assertEqual(read_tail(self.wal), last)
        self.assertGreaterEqual(self.source().last_entry.index, last.index + 8)

    async def loses_entries(self, client, change) -> None:
        """The first member's log lacks a change and eight writes."""
        status = await client.status()
        last = LogPosition(term=status.raft_term, index=status.raft_index)
        await change()
        for number in range(8):
            await eventually(partial(client.put, b"%d" % number, b"", None))
        self.etcds.nodes[0].kill(signal.SIGTERM)  # which commits the database
        self.survives(self.etcds.nodes[0])
        self.cut_log(last)

    async def test_writes(self, etcd: EtcdLine) -> None:
        """The writes that only the database has are kept, and it is not changed."""
        self.configure(etcd)
        client = await self.found(2)
        await self.loses_entries(client, client.members)
        before = _digests(self.member)
        await self.recovered(b"7")
        self.assertEqual(_digests(self.member), before)

    @long
    async def test_removal(self, etcd: EtcdLine) -> None:
        """The log may also lack the removal of a member."""
        self.configure(etcd, strict_reconfig_check="false")
        client = await self.found(3)
        other = (await self.client(self.etcds.nodes[2]).status()).member_id
        await self.loses_entries(client, partial(client.remove, other))
        await self.recovered(b"7")


@on_newest_line
class SurvivorTests(SurvivorCase):
    """`SurvivorSource`."""

    async def test_private(self, etcd: EtcdLine) -> None:
        """Another user reaches neither the copy nor its etcd, even with the umask 0."""
        if os.geteuid() != 0:
            raise SkipTest("only root can act as another user")
        self.configure(etcd)
        await self.found()
        self.survives(self.etcds.nodes[0])
        self.root.chmod(0o755)
        self.addCleanup(os.umask, os.umask(0))
        copy, boot = self.root / "copy", self.tools().boot_survivor
        async with boot(str(self.member), self.source(), str(copy), lambda _: None):
            listeners = [url for pid in processes_in(copy) for url in listeners_of(pid)]
            reached = open_to_nobody([self.root, copy, *copy.rglob("*"), *listeners])
        self.assertEqual((len(listeners), reached), (2, {str(self.root)}))

    async def test_acknowledged_write(self, etcd: EtcdLine) -> None:
        """It is kept, though the bare database and ``--force-new-cluster`` lose it."""
        self.configure(etcd, backend_batch_interval="1h")
        client = await self.found(2)  # so that each write needs the survivor
        survivor = self.etcds.nodes[1]
        await eventually(self.client(survivor).members)
        await eventually(lambda: client.put(b"last", b"acknowledged", None))
        self.survives(survivor)
        self.lose_commit_index()
        before = _digests(self.member)
        await self.recovered(b"last")
        self.assertEqual(_digests(self.member), before)

        bare = str(self.root / "bare")
        await self.tools().restore(f"{self.member}/snap/db", bare, verified=True)
        async with self.tools().boot(bare) as restored:
            self.assertIsNone(await restored.get(b"last"))

        survivor.arguments.append("--force-new-cluster")
        survivor.start()
        forced = self.client(survivor)
        await eventually(lambda: forced.get(b"colour"))
        self.assertIsNone(await forced.get(b"last"))

    async def test_large_values(self, etcd: EtcdLine) -> None:
        """A database with a page of 14 MB, and a last entry of 5 MB, are recovered."""
        self.configure(etcd, max_request_bytes="10000000")
        client = await self.found()
        for key, megabytes in [(b"a", 3), (b"b", 3), (b"c", 3), (b"last", 5)]:
            await client.put(key, bytes(megabytes * 1_000_000), None)
        self.survives(self.etcds.nodes[0])
        await self.recovered(b"last")

    async def with_learner(self, etcd: EtcdLine, snapshot_count: str) -> Node:
        """A voter, and a learner that has the key ``19``."""
        self.configure(
            etcd, snapshot_count=snapshot_count, strict_reconfig_check="false"
        )
        client, url = await self.found(), self.etcds.new_peer_url()
        await client.add_learner([url])
        initial = {"n1": self.etcds.nodes[0].peer_url, "n2": url}
        learner = self.etcds.prepare("n2", initial, url)
        learner.start()
        own = self.client(learner)
        await eventually(lambda: own.get_serializable(b"colour"))
        for number in range(21):
            await client.put(b"%d" % number, b"", None)
        await eventually(lambda: own.get_serializable(b"20"))
        return learner

    async def test_learner(self, etcd: EtcdLine) -> None:
        """A learner's data will do, also with users."""
        learner = await self.with_learner(etcd, "10000")
        self.enable_auth()
        self.etcds.etcdctl("--user=root:secret", "put", "guarded", "x")
        self.settings["etcd"]["auth"] = {"user": "root", "password": "secret"}
        log = self.root / "n2/member/wal"
        until(
            "the learner has it",
            lambda: b"guarded" in min(log.glob("*.wal")).read_bytes(),
        )
        self.survives(learner)
        await self.recovered(b"guarded")

    @long
    async def test_learner_in_snapshot(self, etcd: EtcdLine) -> None:
        """Likewise if only a snapshot of Raft says that it is one."""
        self.survives(await self.with_learner(etcd, "5"))
        await self.recovered(b"19")

    @long
    async def test_beside_learner(self, etcd: EtcdLine) -> None:
        """A learner that ``--force-new-cluster`` overlooks does not come back."""
        await self.with_learner(etcd, "5")
        self.survives(self.etcds.nodes[0])
        await self.recovered(b"19")

    @long
    async def test_promoted(self, etcd: EtcdLine) -> None:
        """The data of a voter that once was a learner will do."""
        learner = await self.with_learner(etcd, "5")
        own = self.client(learner)
        await self.client(self.etcds.nodes[0]).promote((await own.status()).member_id)
        await eventually(lambda: own.put(b"voter", b"", None))
        self.survives(learner)
        await self.recovered(b"voter")

    async def test_pending_changes(self, etcd: EtcdLine) -> None:
        """A write is kept behind a new voter and the survivor's own removal."""
        self.configure(etcd)
        await self.found(2)
        self.survives(self.etcds.nodes[0])
        last, own = self.source().last_entry, read_newest_head(self.wal).member_id
        voter = json.dumps({"id": 7, "peerURLs": [self.etcds.new_peer_url()]})
        # Fields 4 and 100 of InternalRaftRequest: a put, and an empty header.
        put = b"\x22\x06" + _message(b"last") + b"\xa2\x06\x00"
        entries = [
            _message(1, last.term, last.index + 1, _message(1, 0, 7, voter.encode())),
            _message(1, last.term, last.index + 2, _message(2, 1, own)),
            _message(0, last.term, last.index + 3, put),
        ]
        append_records(self.wal, [(ENTRY_RECORD, each) for each in entries])
        await self.recovered(b"last")

    async def corrupt(self, etcd: EtcdLine, member_id: int | None) -> None:
        """The survivor has the alarm CORRUPT for a member; None: for itself."""
        self.configure(etcd)
        client = await self.found()
        named = member_id or (await client.status()).member_id
        alarm = {"action": "ACTIVATE", "memberID": named, "alarm": 2}
        await client.call(methods.ALARM, alarm)
        await client.alarms()
        self.survives(self.etcds.nodes[0])

    @long
    async def test_other_corrupt(self, etcd: EtcdLine) -> None:
        """The alarm of another member does not block the new cluster."""
        await self.corrupt(etcd, 7)
        await self.recovered(b"colour")

    async def test_refused(self, etcd: EtcdLine) -> None:
        """Data that is corrupt, in use, or not the reported one is not restored."""
        await self.corrupt(etcd, None)
        source = self.source()
        with self.assertRaisesRegex(JobFailed, "as corrupt"):
            await self.prepare(source)
        with self.assertRaisesRegex(JobFailed, "belongs to cluster"):
            await self.prepare(evolve(source, cluster_id=ClusterID(1)))
        with self.assertRaisesRegex(JobFailed, "entry 1 of term 1: "):
            await self.prepare(evolve(source, last_entry=LogPosition(term=1, index=1)))
        self.etcds.nodes[0].start()
        await eventually(self.client(self.etcds.nodes[0]).status)
        with self.assertRaisesRegex(JobFailed, "still running"):
            await self.prepare(source)
        self.assertFalse(self.work.exists())
