"""Tests of `e2d.etcd.scratch` with etcd's real programs."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SkipTest

from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.tls import ClientTLS
from e2d.etcd.data.database import open_unused_database
from e2d.etcd.process.procfs import Processes
from e2d.interfaces import SCRATCH_MEMBER, EtcdUnavailable, JobFailed
from e2d.model import Address
from tests.harness.etcd.etcds import EtcdLine, Security
from tests.harness.etcd.lines import line_at_hand, on_each_line, on_newest_line
from tests.harness.etcd.scratch import REACTOR, ScratchTestCase, processes_in
from tests.harness.watching import arguments_of, until
from tests.options import long


@on_each_line
class RestoreTests(ScratchTestCase):
    """What depends on etcd's version."""

    async def test_bump(self, etcd: EtcdLine) -> None:
        """Ids and revisions are as reported, also after a compacted deletion."""
        self.configure(etcd)
        old = await self.found()
        await old.put(b"gone", b"", None)
        await old.delete(b"gone", None)
        revision = (await old.status()).revision
        await old.compact(revision)
        tools, place = self.tools(), str(self.root / "scratch")
        saved = Path(self.save())
        content, first = saved.read_bytes(), 1_000_000_070
        data = await tools.restore(str(saved), place, above_revision=70)
        self.assertTrue(saved.read_bytes() == content)
        self.assertEqual((data.revision, data.first_revision), (revision, first))
        self.assertEqual([each.name for each in data.old_members], ["n1"])
        async with tools.boot(place) as client:
            status = await client.status()
        self.assertEqual(
            (status.cluster_id, status.member_id, status.revision),
            (data.cluster_id, data.member_id, first),
        )

    async def test_as_etcdutl(self, etcd: EtcdLine) -> None:
        """The rows are those that ``--bump-revision --mark-compacted`` leaves."""
        if etcd.version == "3.4.23":
            raise SkipTest("its tool has no such flags")
        self.configure(etcd)
        old = await self.found()
        for number in range(20):
            last = await old.put(b"%d" % number, bytes(3000), None)
        saved, ours, theirs = self.save(), f"{self.root}/ours", f"{self.root}/theirs"
        member = evolve(SCRATCH_MEMBER, first_index=0)
        await self.tools().restore(saved, ours, member, above_revision=last)
        command = [etcd.binary("etcdutl"), "snapshot", "restore", saved]
        flags = ["--bump-revision=1000000000", "--mark-compacted", "--data-dir", theirs]
        subprocess.run([*command, *flags], check=True, capture_output=True)
        self.assertEqual(_history(ours), _history(theirs))


def _history(directory: str) -> list[tuple[bytes, bytes]]:
    with open_unused_database(f"{directory}/member/snap/db") as database:
        assert database is not None
        return [*database.pairs(b"key"), *database.pairs(b"meta")]


@on_newest_line
class BootTests(ScratchTestCase):
    """`IEtcdTools.boot`."""

    async def restored(self, *options: str) -> str:
        """A directory with the cluster's data, inside the data directory."""
        place = str(self.root / "data" / "e2d" / "scratch")
        await self.tools().restore(self.save(*options), place)
        return place

    def other_client(self, place: str, tls: ClientTLS | None) -> EtcdClient:
        """One more client of the etcd in a directory."""
        (socket,) = Path(place).glob("127.0.0.1:*")
        self.assertTrue(socket.is_socket())
        address = Address("127.0.0.1", int(socket.name.partition(":")[2]))
        return EtcdClient(REACTOR, self.pool.threads, address, tls=tls, sockets=place)

    async def test_long_path(self, etcd: EtcdLine) -> None:
        """Neither its directory's name nor the flags for ports keep it from serving."""
        self.configure(etcd)
        await self.found()
        if etcd.name != "3.4":
            self.settings["etcd"]["extraArgs"] = {"socket-reuse-port": True}
        tools, place = self.tools(), str(self.root / ("a %2F?#é" * 20))
        await tools.restore(self.save(), place)
        async with tools.boot(place) as client:
            self.assertIsNotNone(await client.get(b"colour"))

    @long
    async def test_wrapper_leaves(self, etcd: EtcdLine) -> None:
        """A wrapper that changes the directory works, and opens nothing."""
        self.configure(etcd)
        await self.found()
        place, wrapper = await self.restored(), self.root / "wrapper"
        script = f'#!/bin/sh\ncd {self.root}\nexec {etcd.binary("etcd")} "$@"\n'
        wrapper.write_text(script)
        wrapper.chmod(0o755)
        self.settings["etcd"]["binary"] = str(wrapper)
        async with self.tools().boot(place) as client:
            self.assertIsNotNone(await client.get(b"colour"))
            modes = [path.stat().st_mode & 0o777 for path in self.root.glob("*:*")]
        self.assertEqual(modes, [0o700, 0o700])
        self.assertEqual(list(self.root.glob("127.*")), [])

    async def test_certificate(self, etcd: EtcdLine) -> None:
        """The configured certificate reads the same keys; nobody reads without one."""
        self.configure(etcd, secure=True)
        expected = await (await self.found()).hash_kv(None)
        self.enable_auth()
        async with self.tools().boot(place := await self.restored()) as client:
            self.assertEqual(await client.hash_kv(None), expected)
            tls = ClientTLS(ca=self.settings["caCert"])
            other = self.other_client(place, tls)
            with self.assertRaises(EtcdUnavailable):
                await other.get(b"colour")
            await other.close()

    @long
    async def test_agent(self, etcd: EtcdLine) -> None:
        """An agent's copy is closed to others, even if its etcd has no TLS."""
        self.configure(etcd)
        await self.found()
        store = {"file": f"file://{self.root}/store/"}
        self.settings |= {"kind": "BackupAgent", "snapshot": store}
        async with self.tools().boot(place := await self.restored()) as client:
            self.assertIsNotNone(await client.get(b"colour"))
            self.assertEqual(Path(place, "key").stat().st_mode & 0o077, 0)
            for tls in (None, ClientTLS(ca=f"{place}/ca")):
                other = self.other_client(place, tls)
                with self.assertRaises(EtcdUnavailable):
                    await other.get(b"colour")
                await other.close()

    @long
    async def test_foreign_certificate(self, etcd: EtcdLine) -> None:
        """A client certificate that etcd refuses is not taken for a slow start."""
        self.configure(etcd, secure=True)
        await self.found()
        place = await self.restored()
        leaf = Security.make(self.root / "data").root
        self.settings["certs"]["client"] = {
            "cert": str(leaf.cert),
            "key": str(leaf.key),
        }
        with self.assertRaisesRegex(JobFailed, "temporary etcd .* failed: "):
            async with self.tools().boot(place):
                pass

    async def test_password(self, etcd: EtcdLine) -> None:
        """Data with users needs ``etcd.auth``, and the failure says so."""
        self.configure(etcd)
        await self.found()
        self.enable_auth()
        place = await self.restored("--user=root:secret")
        with self.assertRaisesRegex(JobFailed, r"set etcd\.auth"):
            async with self.tools().boot(place) as client:
                await client.get(b"colour")
        self.settings["etcd"]["auth"] = {"user": "root", "password": "secret"}
        async with self.tools().boot(place) as client:
            self.assertIsNotNone(await client.get(b"colour"))

    async def test_process(self, etcd: EtcdLine) -> None:
        """It comes last, knows no secret, is not the node's etcd, and is cancelled."""
        self.configure(etcd)
        await self.found()
        os.environ["PLANTED_SECRET"] = "secret"
        self.addCleanup(os.environ.pop, "PLANTED_SECRET")
        place, serves = await self.restored(), Deferred[None]()

        async def run() -> None:
            async with self.tools(low_priority=True).with_memory(10**9).boot(place):
                REACTOR.callLater(0, serves.callback, None)
                await Deferred()

        running = Deferred.fromCoroutine(run())
        self.addCleanup(running.cancel)
        await serves
        pid = min(processes_in(Path(place)), key=lambda each: len(arguments_of(each)))
        self.assertEqual(os.getpriority(os.PRIO_PROCESS, pid), 19)
        self.assertEqual(Path(f"/proc/{pid}/oom_score_adj").read_text(), "1000\n")
        environment = Path(f"/proc/{pid}/environ").read_text()
        self.assertNotIn("E2D_", environment)
        self.assertIn("GOMEMLIMIT=1000000000\0", environment)
        self.assertIsNone(Processes().user_of_data_dir(self.settings["dataDir"]))
        running.cancel()
        await self.assertFailure(running, CancelledError)
        self.assertEqual(processes_in(Path(place)), [])

    async def test_no_data(self, etcd: EtcdLine) -> None:
        """An empty directory does not become an empty cluster."""
        self.configure(etcd)
        with self.assertRaisesRegex(JobFailed, "temporary etcd .* exited: "):
            async with self.tools().boot(str(self.root)):
                pass


PARENT = """
import os
from twisted.internet import task
from e2d.etcd.scratch.programs import ProgramRunner

async def main(reactor):
    runner = ProgramRunner(reactor=reactor, environment=os.environ, low_priority=False)
    await runner.output([os.environ["WRAPPER"]], "wait", 600)

task.react(main)
"""


class ProgramTests(ScratchTestCase):
    """Which programs run, and for how long."""

    def test_parent_killed(self) -> None:
        """A wrapper and its child die with e2d."""
        self.configure(line_at_hand("3.5"))
        wrapper = self.root / "wrapper"
        wrapper.write_text('#!/bin/sh\ntail -f "$0" >/dev/null &\nwait\n')
        wrapper.chmod(0o755)
        parent = subprocess.Popen(
            [sys.executable, "-c", PARENT],
            env={**os.environ, "WRAPPER": str(wrapper)},
            cwd=Path(__file__).parents[3],
        )
        self.addCleanup(parent.wait)
        self.addCleanup(parent.kill)
        until("the child runs", lambda: len(processes_in(self.root)) == 3)
        parent.kill()
        until("all have ended", lambda: not processes_in(self.root))

    async def test_other_version(self) -> None:
        """A tool of another minor version is not used."""
        self.configure(line_at_hand("3.5"))
        etcd = self.root / "etcd"
        etcd.write_text("#!/bin/sh\necho etcd Version: 3.99.0\n")
        etcd.chmod(0o755)
        (self.root / "etcdutl").symlink_to(self.etcds.line.binary("etcdutl"))
        self.settings["etcd"]["binary"] = str(etcd)
        with self.assertRaisesRegex(JobFailed, r"etcdutl 3\.99.*same version"):
            await self.tools().check()
