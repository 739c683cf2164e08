"""A restore starts etcd on trial, and refuses data that would not serve here."""

from __future__ import annotations

import hashlib
import os
import shutil

from attrs import evolve

from e2d.archive.bbolt.layout import parse_meta
from e2d.interfaces import JobFailed
from e2d.model import GIVEN_FILE, NodeName, RestoreRequest, SnapshotSource
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.tap.backups.lazy_restorer import LazyRestorer
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import line_at_hand, newest, on_newest_line
from tests.harness.etcd.scratch import REACTOR
from tests.harness.etcd.trials import TrialTestCase
from tests.options import long


@on_newest_line
class TrialTests(TrialTestCase):
    """What may differ between a snapshot and the node that is to run it."""

    async def test_login(self, etcd: EtcdLine) -> None:
        """Data with users needs a login, its password, and the role root."""
        self.configure(etcd)
        await self.found()
        for words in (
            "user add app:pw",
            "role add app",
            "role grant-permission app readwrite / --prefix",
            "user grant-role app app",
        ):
            self.etcds.etcdctl(*words.split())
        self.enable_auth()
        self.give("--user=root:secret")
        await self.refused(r"user name .*set etcd\.auth")
        await self.refused(
            "authentication failed", auth={"user": "root", "password": "old"}
        )
        await self.refused("permission denied", auth={"user": "app", "password": "pw"})
        missing = {"user": "root", "passwordFile": f"{self.root}/missing"}
        await self.refused("credentials: .*missing", auth=missing)
        self.settings["etcd"]["auth"] = {"user": "root", "password": "secret"}
        self.assertIsNone((await self.restore()).too_large)

    @long
    async def test_certificates(self, etcd: EtcdLine) -> None:
        """The client certificate must name a user, and the peer's must be usable."""
        self.configure(etcd, secure=True)
        await self.found()
        self.enable_auth()
        self.give()
        await self.restore()
        certs = self.settings["certs"]
        self.settings["certs"] = certs | {"client": certs["server"]}
        await self.refused(r"denied access: .*set etcd\.auth")
        mixed = {"cert": certs["peer"]["cert"], "key": certs["client"]["key"]}
        self.settings["certs"] = certs | {"peer": mixed}
        await self.refused("exited: .*private key")

    async def test_flags(self, etcd: EtcdLine) -> None:
        """Etcd must start with ``extraArgs``, and take the first transaction."""
        self.configure(etcd)
        await self.found()
        self.give()
        await self.refused("too many operations", extraArgs={"max-txn-ops": 4})
        await self.refused("request is too large", extraArgs={"max-request-bytes": 400})
        await self.refused("not defined: -max-txn$", extraArgs={"max-txn": 4})
        await self.refused("exited: .*auth options", extraArgs={"auth-token": JWT})

    async def test_relative_paths(self, etcd: EtcdLine) -> None:
        """A file in ``extraArgs`` is found as the node's own etcd finds it."""
        self.configure(etcd)
        await self.found()
        self.give()
        (self.root / "jwt.key").write_text("secret")
        path = os.path.relpath(self.root / "jwt.key")
        token = f"jwt,priv-key={path},sign-method=HS256"
        self.settings["etcd"]["extraArgs"] = {"auth-token": token}
        self.assertIsNone((await self.restore()).too_large)

    async def test_quota(self, etcd: EtcdLine) -> None:
        """Data over the quota is reported, and the trial leaves no trace in it."""
        self.configure(etcd)
        old = await self.found()
        await old.put(b"/_e2d/lock", os.urandom(1_200_000), None)
        self.give()
        self.settings["etcd"]["quotaBackendBytes"] = "1MiB"
        data = await self.restore()
        self.assertRegex(data.too_large or "", r"MiB and etcd's quota is 1\.0 MiB")
        async with self.tools().boot(str(self.work)) as client:
            self.assertEqual((await client.status()).revision, data.first_revision)
            self.assertIsNotNone(await client.get(b"/_e2d/lock"))

    async def test_history_over_the_quota(self, etcd: EtcdLine) -> None:
        """A file is restored if its keys fit, also if it is compacted already."""
        self.configure(etcd)
        old = await self.found()
        for _ in range(8):
            await old.put(b"large", bytes(300_000), None)
        self.settings["etcd"]["quotaBackendBytes"] = "2MiB"
        for _ in range(2):
            self.assertGreater(self.give().stat().st_size, 2 * 1024 * 1024)
            self.assertIsNone((await self.restore()).too_large)
            async with self.tools().boot(str(self.work)) as client:
                self.assertIsNotNone(await client.get(b"large"))
            shutil.rmtree(self.work.parent)
            await old.compact(await old.put(b"colour", b"red", None))

    async def test_damaged_row(self, etcd: EtcdLine) -> None:
        """Only a load of all keys finds it, so there is one even if nothing serves."""
        self.configure(etcd)
        await (await self.found()).put(b"colour", b"red", None)
        given = self.give()
        database = given.read_bytes()[:-32].replace(b"\n\x06colour", b"\x0f\x06colour")
        given.write_bytes(database + hashlib.sha256(database).digest())
        with self.assertRaisesRegex(JobFailed, "failed to unmarshal"):
            await self.prepare(SnapshotSource(GIVEN_FILE))

    async def test_damaged_page(self, etcd: EtcdLine) -> None:
        """The member's disk has damaged a page, so the checksum matches."""
        self.configure(etcd)
        await self.found()
        given = self.give()
        database = bytearray(given.read_bytes()[:-32])
        meta = parse_meta(bytes(database))
        assert meta is not None
        database[database.index(b"alarm", meta.root * meta.page_size)] = ord("z")
        given.write_bytes(database + hashlib.sha256(database).digest())
        await self.refused("has keys out of order; use another snapshot")


class FullDisk(WorkDirectory):
    """Has room for the restored data, and none for a copy."""

    def require_space(self, _size_bytes: int) -> None:
        """Fail once the data is there."""
        if os.path.exists(f"{self.path}/restored"):
            raise JobFailed("make room on that disk")


class RoomTests(TrialTestCase):
    """A disk without room for the trial."""

    async def test_no_room(self) -> None:
        """That protects a cluster that serves, and does not keep a lost one down."""
        self.configure(newest())
        await self.found()
        self.give()
        disk = FullDisk(self.settings["dataDir"])
        restorer = LazyRestorer(REACTOR, self.configuration(), disk)
        request = RestoreRequest(
            source=SnapshotSource(GIVEN_FILE),
            name=NodeName("new"),
            peer_url="http://127.0.0.1:0",
            generation=2,
        )
        with self.assertRaisesRegex(JobFailed, "make room"):
            await restorer.prepare(evolve(request, old_serves=True), lambda _: None)
        await restorer.prepare(request, lambda _: None)
        self.assertEqual(os.listdir(self.work), ["member"])


JWT = "jwt,pub-key=missing.pub,priv-key=missing.key,sign-method=RS256"


class VersionTests(TrialTestCase):
    """A snapshot of another minor version of etcd."""

    async def test_newer(self) -> None:
        """An older etcd would not be started on it."""
        self.configure(line_at_hand("3.5"))
        await self.found()
        self.give()
        await self.refused(
            "etcd 3.5, .*etcd 3.4.* is older; install etcd 3.5",
            binary=line_at_hand("3.4").binary("etcd"),
        )

    @long
    async def test_much_older(self) -> None:
        """A single member may skip a minor version."""
        self.configure(line_at_hand("3.4"))
        await self.found()
        self.give()
        self.settings["etcd"]["binary"] = line_at_hand("3.6").binary("etcd")
        self.assertIsNone((await self.restore()).too_large)
