"""`e2d.snapshots.restoring.restorer` restores snapshots with etcd's real programs."""

from __future__ import annotations

import gzip
import os
import shutil

from twisted.internet.defer import CancelledError, Deferred

from e2d.interfaces import ORIGINAL, EtcdRefused, JobFailed
from e2d.model import GIVEN_FILE, JobProgress, SnapshotSource
from e2d.tap.backups.lazy_restorer import make_restorer
from tests.etcd.original import FIXTURES
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import newest, on_newest_line
from tests.harness.etcd.scratch import (
    REACTOR,
    ScratchTestCase,
    eventually,
    processes_in,
)
from tests.options import long
from tests.snapshots.released import unpack


class BackupTests(ScratchTestCase):
    """A sealed backup in a store."""

    def setUp(self) -> None:
        """The store of the first release."""
        self.configure(newest())
        self.settings |= unpack(self.root)
        self.stored = max((self.root / "store").rglob("*.snap*"))
        name = str(self.stored.relative_to(self.root / "store"))
        self.source = SnapshotSource(name.partition(".snap")[0])

    async def test_restored(self) -> None:
        """Only the new data is left, whatever an earlier attempt has left."""
        (self.work / "member" / "old").mkdir(parents=True)
        (self.work / "snapshot.db").touch()
        seen: list[JobProgress] = []
        data = await self.prepare(self.source, seen.append)
        self.assertEqual((data.revision, data.first_revision), (10, 1_000_000_010))
        self.assertEqual(os.listdir(self.work), ["member"])
        self.assertEqual(sorted(os.listdir(self.work / "member")), ["snap", "wal"])
        self.assertEqual(
            [each.stage for each in seen[-3:]],
            ["restoring", "starting etcd on trial", "syncing"],
        )
        self.assertEqual(seen[-4].done_bytes, seen[-4].total_bytes or 0)

    async def test_damaged(self) -> None:
        """Nothing is left of a failure."""
        self.stored.write_bytes(self.stored.read_bytes()[:-9])
        with self.assertRaisesRegex(JobFailed, self.source.version):
            await self.prepare(self.source)
        self.assertFalse(self.work.exists())

    async def test_missing(self) -> None:
        """A source that is not there is told in a line."""
        with self.assertRaisesRegex(JobFailed, "has no snapshot 'original'"):
            await self.prepare(SnapshotSource(ORIGINAL))
        with self.assertRaisesRegex(JobFailed, r"given-snapshot\.db is missing"):
            await self.prepare(SnapshotSource(GIVEN_FILE))
        del self.settings["snapshot"]
        with self.assertRaisesRegex(JobFailed, r"set snapshot\.file"):
            await self.prepare(self.source)

    async def test_cancelled(self) -> None:
        """Nothing is left of a call that is cancelled while its thread fetches."""

        def cancel(progress: JobProgress) -> None:
            if progress.done_bytes:
                REACTOR.callFromThread(running.cancel)

        running = Deferred.fromCoroutine(self.prepare(self.source, cancel))
        await self.assertFailure(running, CancelledError)
        self.assertFalse(self.work.exists())
        self.assertEqual(processes_in(self.work), [])


@on_newest_line
class OtherSnapshotTests(ScratchTestCase):
    """Snapshots that other programs wrote."""

    async def original(self, etcd: EtcdLine, content: bytes) -> None:
        """Go e2d's file and CA restore it, with no option for snapshots."""
        self.configure(etcd)
        shutil.unpack_archive(FIXTURES / "pki.tar.gz", self.root, filter="data")
        tools = self.tools()
        (self.root / "etcd.snapshot").write_bytes(content)
        self.settings |= {
            "apiVersion": "e2d.crit.sh/v1alpha1",
            "caCert": f"{self.root}/pki/ca.crt",
            "caKey": f"{self.root}/pki/ca.key",
            "snapshot": {"file": f"file://{self.root}/etcd.snapshot"},
        }
        data = await self.prepare(SnapshotSource(ORIGINAL))
        self.assertTrue(data.old_members)
        async with tools.boot(str(self.work)) as client:
            self.assertTrue((await client.page(b"\0", b"\0", 10, None)).items)
            self.assertEqual(
                [each.member_id for each in await client.members()], [data.member_id]
            )

    @long
    async def test_original_raw(self, etcd: EtcdLine) -> None:
        """A bare database."""
        await self.original(etcd, (FIXTURES / "snapshot-raw").read_bytes())

    @long
    async def test_original_gzip(self, etcd: EtcdLine) -> None:
        """A compressed one."""
        await self.original(
            etcd, gzip.compress((FIXTURES / "snapshot-raw").read_bytes())
        )

    async def test_original_encrypted(self, etcd: EtcdLine) -> None:
        """A compressed and encrypted one."""
        await self.original(etcd, (FIXTURES / "snapshot-gzip-encrypted").read_bytes())

    async def test_given_with_alarm(self, etcd: EtcdLine) -> None:
        """Etcd's tool keeps an alarm, and e2d does not; the given file stays."""
        self.configure(etcd, quota_backend_bytes="500000")
        old = await self.found()
        with self.assertRaises(EtcdRefused):
            await old.put(b"large", bytes(600_000), None)
        await eventually(old.alarms)
        self.work.parent.mkdir(parents=True)
        given = shutil.move(self.save(), f"{self.work.parent}/given-snapshot.db")
        await self.tools().restore(given, f"{self.root}/plain")
        with self.assertRaisesRegex(JobFailed, "space exceeded"):
            async with self.tools().boot(f"{self.root}/plain") as client:
                await client.put(b"colour", b"red", None)
        data = await self.prepare(SnapshotSource(GIVEN_FILE))
        self.assertEqual([each.name for each in data.old_members], ["n1"])
        async with self.tools().boot(str(self.work)) as client:
            await client.put(b"colour", b"red", None)
        os.link(given, self.work.parent / ".given-snapshot.db.0a1b2c3d.tmp")
        await make_restorer(REACTOR, self.configuration()).discard()
        self.assertEqual(os.listdir(self.work.parent), [])
