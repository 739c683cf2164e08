"""With ``etcd.auth.enable``, a restore needs no password of the lost cluster."""

from __future__ import annotations

import json

from e2d.cli.backups.logins import check_login, check_recovery, read_users
from e2d.etcd.data.wal import protobuf_fields, read_newest_head
from e2d.etcd.data.wal_tail import read_tail
from e2d.interfaces import ORIGINAL, JobFailed
from e2d.model import SurvivorSource
from e2d.snapshots.opening import make_store
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.tap.backups.building import make_drill
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import newest, on_newest_line
from tests.harness.etcd.trials import TrialTestCase
from tests.options import long

OLD = "--user=root:secret"


class Case(TrialTestCase):
    """Root had the password ``secret``, and its file now has ``new``."""

    async def begin(self, etcd: EtcdLine, *commands: str, secure: bool = False) -> None:
        """Start the old cluster with an application's user."""
        self.configure(etcd, secure=secure)
        await self.found()
        for words in ("user add app:pw", *commands):
            self.etcds.etcdctl(*words.split())
        self.enable_auth()
        self.file = self.root / "root-password"
        self.file.write_text("new\n")
        self.enabled = {"enable": True, "rootPasswordFile": str(self.file)}
        self.settings["etcd"]["auth"] = self.enabled

    async def logs_in(self, user: str, password: str) -> bool:
        """Whether the restored data accepts a password."""
        self.settings["etcd"]["auth"] = {"user": user, "password": password}
        try:
            async with self.tools().boot(str(self.work)):
                return True
        except JobFailed as error:
            self.assertIn("denied", str(error))
            return "authentication failed" not in str(error)


@on_newest_line
class PasswordTests(Case):
    """The ways to restore."""

    async def test_backup(self, etcd: EtcdLine) -> None:
        """The leaked password does not come back, and other users keep theirs."""
        await self.begin(etcd)
        self.give(OLD)
        await self.restore()
        with (self.work / "member/snap/db").open("rb") as file:
            root = dict(protobuf_fields(read_users(file).users[b"root"]))
        self.assertEqual([*root], [1, 2, 3, 4])  # as etcd writes a user
        self.assertTrue(await self.logs_in("root", "new"))
        self.assertFalse(await self.logs_in("root", "secret"))
        self.assertTrue(await self.logs_in("app", "pw"))

    async def test_drill(self, etcd: EtcdLine) -> None:
        """It takes the same steps, here with TLS."""
        await self.begin(etcd, secure=True)
        self.settings["snapshot"] = {"file": f"file://{self.save(OLD)}"}
        settings, directory = self.configuration(), f"{self.root}/drill"
        store = make_store(settings, self.pool.run)
        fetcher = SnapshotFetcher(store, SnapshotKeys())
        drill = make_drill(settings, store, self.pool, SnapshotKeys, directory)
        done = await drill.run(fetcher, await fetcher.named(ORIGINAL), lambda _: None)
        self.assertGreater(done.revision, 1)

    @long
    async def test_compacted(self, etcd: EtcdLine) -> None:
        """The temporary etcd that compacts the data needs no password either."""
        await self.begin(etcd, *[f"put large {'x' * 100_000}"] * 9)
        self.settings["etcd"]["quotaBackendBytes"] = 1024 * 1024
        self.give(OLD)
        self.assertLess((await self.restore()).database_bytes, 500_000)

    @long
    async def test_survivor(self, etcd: EtcdLine) -> None:
        """Nor does the one on a survivor's copy."""
        await self.begin(etcd)
        (node,) = self.etcds.nodes
        node.kill()
        self.settings["dataDir"] = str(self.root / node.name)
        wal = str(self.root / node.name / "member/wal")
        await self.prepare(
            SurvivorSource(read_newest_head(wal).cluster_id, read_tail(wal))
        )
        self.assertTrue(await self.logs_in("root", "new"))

    @long
    async def test_own_user(self, etcd: EtcdLine) -> None:
        """It may be newer than the backup, or have had no password and other roles."""
        role = ("role add zoo", "user grant-role bare zoo")
        await self.begin(etcd, "user add bare --no-password", *role)
        self.give(OLD)
        for name in ("newer", "bare"):
            own = {"user": name, "password": "own"}
            self.settings["etcd"]["auth"] = self.enabled | own
            await self.restore()  # its trial needs the role root
            self.assertTrue(await self.logs_in("root", "new"))

    @long
    async def test_root_file_is_missing(self, etcd: EtcdLine) -> None:
        """That is logged, and e2d's own user is enough."""
        await self.begin(etcd)
        self.give(OLD)
        self.file.unlink()
        self.settings["etcd"]["auth"] |= {"user": "e2d", "password": "own"}
        await self.restore()
        notes = await self.tools().set_passwords(str(self.work))
        self.assertRegex(notes["root"], "cannot set.*root-password")


class PreviewTests(Case):
    """What the commands say beforehand."""

    async def test_warnings(self) -> None:
        """Each reason for a failed login is named, with the way out."""
        await self.begin(newest())
        with self.give(OLD).open("rb") as file:
            users = read_users(file)
        self.assertEqual(check_login(self.configuration(), users), [])
        self.settings["dataDir"] = str(self.root / self.etcds.nodes[0].name)
        config = self.root / "e2d.yaml"
        config.write_text(json.dumps(self.settings))
        (warning,) = await check_recovery(str(config), self.pool, from_backup=False)
        self.assertIn(f"{self.file} does not have today's password", warning)
        for auth, words in (
            (None, "etcd.auth is not set"),
            ({"user": "root", "password": "new"}, "password of 'root'"),
            ({"user": "e2d", "password": "new"}, "no user 'e2d'"),
            ({"user": "app", "password": "pw"}, "lacks the role root"),
        ):
            self.settings["etcd"]["auth"] = auth
            (warning,) = check_login(self.configuration(), users)
            self.assertRegex(warning, f"will fail.*{words}.*etcd.auth.enable")
        self.settings["etcd"]["auth"] = {"user": "root", "password": "secret"}
        self.assertEqual(check_login(self.configuration(), users), [])
