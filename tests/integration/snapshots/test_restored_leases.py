"""Leases outlast the scratch etcd that compacts a restore."""

import shutil

from e2d.model import GIVEN_FILE, SnapshotSource
from e2d.snapshots.restoring import steps
from e2d.support.operations.compacting import shrink
from tests.harness.etcd.lines import on_each_line
from tests.harness.etcd.scratch import ScratchTestCase
from tests.options import long


@long
@on_each_line
class LeaseTests(ScratchTestCase):
    """Otherwise members that are restored one by one would differ."""

    async def test_prolonged(self, etcd) -> None:
        """The scratch etcd sees a long TTL, and the result has the true one."""
        self.configure(etcd)
        old = await self.found()
        lease = await old.grant_lease(600)
        await old.put(b"large", bytes(900_000), lease)
        self.work.parent.mkdir(parents=True)
        shutil.move(self.save(), f"{self.work.parent}/given-snapshot.db")
        self.settings["etcd"]["quotaBackendBytes"] = 1024 * 1024
        seen = []

        async def ask_and_shrink(client):
            seen.append(await client.granted_ttl(lease))
            await shrink(client)

        self.patch(steps, "shrink", ask_and_shrink)
        await self.prepare(SnapshotSource(GIVEN_FILE))
        self.assertGreater(seen[0], 10**7)
        async with self.tools().boot(str(self.work)) as client:
            self.assertEqual(await client.granted_ttl(lease), 600)
