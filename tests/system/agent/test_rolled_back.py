"""A disk goes back to before the newest snapshot, and then passes its revision."""

from __future__ import annotations

import contextlib
import shutil
import signal

from tests.harness.clients.load import Gateway
from tests.harness.nodes.agents import SECONDS, wipe
from tests.harness.watching import until
from tests.options import long
from tests.system.agent.cases import StoreCase


class RolledBackCase(StoreCase):
    """One member and its agent, without a change log."""

    def setUp(self) -> None:
        """Stop the agent, copy the disk of the running member, and write."""
        super().setUp()
        (self.member,) = self.plain()
        snapshot = {"interval": "1s", "continuous": {"enabled": False}}
        self.backup_agent = agent = self.agent(self.member, snapshot=snapshot)
        agent.start()
        until("a snapshot is recorded", self.is_recorded, SECONDS, 0.2)
        agent.stop()
        self.data = self.member.directory / self.member.name
        self.image = self.etcds.directory / "image"
        self.member.freeze()
        shutil.copytree(self.data, self.image)
        self.member.thaw()
        self.revision = self.put("lost", "x")

    def is_recorded(self) -> bool:
        """Whether etcd has the record of a snapshot."""
        return "kvs" in self.ctl("get", "/.e2d/snapshot")

    def refuse_writes(self) -> None:
        """Raise the alarm ``NOSPACE``, so that no snapshot is recorded."""
        member_id = self.ctl("get", "x")["header"]["member_id"]
        with contextlib.closing(Gateway(self.member.client.port)) as gateway:
            alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": member_id}
            gateway.call("/v3/maintenance/alarm", **alarm)

    def roll_back(self) -> None:
        """Start the copy, and write more than was lost."""
        wipe(self.member)
        self.image.rename(self.data)
        self.member.start()
        for _ in range(10):
            self.put("other", "x")

    def manifests(self, generation: int, revision: str = "") -> list:
        """Those of a generation, optionally of one revision."""
        return sorted(self.store.glob(f"*/{generation:06d}-*/0*{revision}-*.json"))


class CommandTests(RolledBackCase):
    """Only ``e2d snapshot save`` writes."""

    def test_no_term(self) -> None:
        """The command's heartbeat does not vouch for its snapshot."""
        for path in self.store.glob("*/*/head.json"):
            path.unlink()
        self.backup_agent.command("snapshot", "save")
        self.roll_back()
        self.backup_agent.command("snapshot", "save")
        self.assertEqual(len(self.manifests(2)), 1)


@long
class UnrecordedTests(RolledBackCase):
    """The newest snapshot was never recorded in etcd."""

    def test_unreadable(self) -> None:
        """A manifest that cannot be read does not pass the check."""
        self.refuse_writes()
        self.backup_agent.command("snapshot", "save")
        self.manifests(1)[-1].write_text("{")
        self.roll_back()
        self.backup_agent.command("snapshot", "save")
        self.assertEqual(len(self.manifests(2)), 1)

    def test_pending(self) -> None:
        """The agent does not write its pending record into the other history."""
        agent = self.backup_agent
        self.refuse_writes()
        agent.start()
        until(
            "a snapshot has the write",
            lambda: self.manifests(1, str(self.revision)),
            SECONDS,
        )
        agent.send(signal.SIGSTOP)
        self.roll_back()
        agent.send(signal.SIGCONT)
        until("generation 2 has a snapshot", lambda: self.manifests(2), SECONDS)
        self.assertNotIn("lost", self.fetched(agent))
