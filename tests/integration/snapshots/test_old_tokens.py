"""A restored etcd answers the tokens of the clusters before it."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from datetime import UTC, datetime
from typing import Any

from attrs import evolve

from e2d.etcd.data.wal import read_newest_head
from e2d.etcd.data.wal_tail import read_tail
from e2d.interfaces import FirstMember
from e2d.model import NodeName, SurvivorSource
from tests.harness.clients.load import GatewayError
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.etcd.scratch import ScratchTestCase
from tests.harness.etcd.tokens import assert_refused, log_in, write_with
from tests.harness.watching import PATIENCE, until
from tests.options import long

ROOT = "--user=root:secret"


@on_each_line
class TokenTests(ScratchTestCase):
    """One etcd with authentication, whose data is replaced."""

    async def begin(self) -> None:
        """Start it, and save a snapshot."""
        await self.found()
        self.enable_auth()
        self.saved = self.save(ROOT)
        (self.node,) = self.etcds.nodes
        self.port = self.node.client.port

    def late_token(self) -> str:
        """A token whose index a mere start of etcd does not reach."""
        return [log_in(self.port) for _ in range(30)][-1]

    async def restore(self, year: int | None = None, above_index: int = 0) -> None:
        """Replace the data with the snapshot, while the clock shows a year."""
        tools: Any = self.tools()
        if year is not None:
            tools = evolve(tools, wall_clock=lambda: datetime(year, 1, 1, tzinfo=UTC))
        member = FirstMember(name=NodeName("n1"), peer_url=self.node.peer_url)
        new = self.root / "new"
        await tools.restore(self.saved, str(new), member, above_index=above_index)
        self.node.kill()
        shutil.rmtree(self.root / "n1")
        new.rename(self.root / "n1")
        self.start()

    def start(self) -> None:
        """Start etcd, and wait until it serves."""

        def token() -> str | None:
            with contextlib.suppress(GatewayError):
                return log_in(self.port)
            return None

        self.node.start()
        until("etcd takes a login", token)

    async def test_same_snapshot_twice(self, etcd: EtcdLine) -> None:
        """Nothing tells of the cluster in between. The result survives a kill."""
        self.configure(etcd)
        await self.begin()
        tokens = []
        for _ in range(2):
            tokens.append(self.late_token())
            await self.restore()
            assert_refused(self.port, *tokens)
        self.node.kill()
        self.start()
        self.assertIn("probe", self.etcds.etcdctl(ROOT, "get", "probe"))

    @long
    async def test_clock_behind(self, etcd: EtcdLine) -> None:
        """The snapshot, a heartbeat and the old data each make up for the clock."""
        self.configure(etcd)
        await self.begin()
        await self.restore(2100)
        self.save(ROOT)
        token = self.late_token()
        await self.restore(2000)
        assert_refused(self.port, token)
        heartbeat = int(log_in(self.port).partition(".")[2])
        token = self.late_token()
        await self.restore(2000, heartbeat)
        assert_refused(self.port, token)
        self.settings["dataDir"] = str(self.root / "n1")
        token = self.late_token()
        await self.restore(2000)
        assert_refused(self.port, token)

    @long
    async def test_survivor(self, etcd: EtcdLine) -> None:
        """A WAL whose index was raised can be the source of the next restore."""
        self.configure(etcd)
        await self.begin()
        await self.restore(2100)
        token = self.late_token()
        self.node.kill()
        member = self.root / "n1/member"
        last = read_tail(f"{member}/wal")
        assert last is not None
        self.settings["dataDir"] = str(member.parent)
        self.settings["etcd"]["auth"] = {"user": "root", "password": "secret"}
        head = read_newest_head(f"{member}/wal")
        await self.prepare(SurvivorSource(head.cluster_id, last))
        shutil.rmtree(member)
        (self.work / "member").rename(member)
        self.start()
        assert_refused(self.port, token)

    @long
    async def test_go_client(self, etcd: EtcdLine) -> None:
        """``etcdctl txn`` logs in before it reads its input, and then once more."""
        self.configure(etcd)
        await self.begin()
        self.late_token()
        words = [etcd.binary("etcdctl"), f"--endpoints={self.node.client}", ROOT]
        client = subprocess.Popen(
            [*words, "txn", "--interactive"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(client.__exit__, None, None, None)
        self.addCleanup(client.kill)
        assert client.stdout is not None
        self.assertIn("compares", client.stdout.readline())
        await self.restore()
        printed, _ = client.communicate("\nput a b\n\n\n", PATIENCE)
        self.assertRegex(printed, "(?s)invalid auth token.*SUCCESS")

    @long
    async def test_jwt(self, etcd: EtcdLine) -> None:
        """An operator's own tokens stay valid, with only the restored rights."""
        self.configure(etcd)
        (self.root / "key").write_text("secret")
        jwt = f"jwt,priv-key={self.root}/key,sign-method=HS256,ttl=1h"
        self.etcds.settings = {**self.etcds.settings, "auth-token": jwt}
        await self.begin()
        self.etcds.etcdctl(ROOT, "user", "add", "old:secret")
        self.save(ROOT)
        for words in ("add new:secret", "grant-role new root", "grant-role old root"):
            self.etcds.etcdctl(ROOT, "user", *words.split())
        root, old, new = (log_in(self.port, user) for user in ("root", "old", "new"))
        self.assertIn("cluster_id", write_with(self.port, old))
        await self.restore()
        self.assertIn("cluster_id", write_with(self.port, root))
        self.assertIn("permission denied", write_with(self.port, old))
        self.assertIn("permission denied", write_with(self.port, new))
