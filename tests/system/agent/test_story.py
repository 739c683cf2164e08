"""One etcd and its agent go through an outage, a delete, a wipe and a restore."""

import json
import shutil
import socket

from e2d.cli.daemon.exchange import format_request
from e2d.cluster.etcd_keys import encode_lineage
from tests.harness.nodes.agent_commands import CommandCase
from tests.harness.nodes.agents import SECONDS, keys_of, restore, wipe
from tests.harness.nodes.daemon import E2D
from tests.harness.stories import step
from tests.system.agent.cases import BOTH, BUMP, StatusCase, StoreCase


class StoryTests(CommandCase, StatusCase, StoreCase):
    """A plain etcd of one member."""

    def test_story(self) -> None:
        """The backups outlive everything that happens to etcd."""
        (member,) = step(self.plain)()
        self.commands_refuse_a_wiped_etcd(member)
        self.forget_backups()
        agent = self.agent(member)
        self.agent_starts_without_etcd(member, agent)
        self.delete_is_undone(member, agent)
        self.wipe_stops_backups(member, agent)
        self.restore_continues_backups(member, agent)
        self.first_generation_is_pruned(agent)
        self.stop_removes_the_agents_key(agent)

    @step
    def commands_refuse_a_wiped_etcd(self, member) -> None:
        """Without a running agent, a new cluster is not taken for the old one."""
        agent = self.agent(member)
        self.put("/.e2d/lineage", encode_lineage("cd" * 8, 1).decode())
        agent.command("snapshot", "save")
        wipe(member)
        member.start()
        self.put("/.e2d/lineage", encode_lineage("ab" * 8, 1).decode())
        self.refused_as_other(agent, "snapshot save", "keys diff --revision 2")
        self.assertIn("--mark-compacted", agent.e2d("recover").err)

    @step
    def forget_backups(self) -> None:
        """Leave an empty store, and an etcd with one key and no lineage."""
        shutil.rmtree(self.store)
        self.store.mkdir()
        self.ctl("del", "/.e2d/lineage")
        self.put("first", "1")

    @step
    def agent_starts_without_etcd(self, member, agent) -> None:
        """Its unit starts, it refuses commands, and later its backups are current."""
        member.kill()
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(path := str(agent.root / "notify"))
            systemd.settimeout(SECONDS)
            agent.start(env={"NOTIFY_SOCKET": path})
            self.assertIn(b"READY=1\nSTATUS=backups AT RISK", systemd.recv(4096))
        self.says(agent, "E2D-W49", current=False)
        member.start()
        path = agent.status()["node"]["socket"]
        done = agent.run(*E2D, "certs", "migration", "--socket", path)
        self.assertEqual((done.code, "backup agent" in done.err), (2, True))
        for route in ("reexec", "pause", "gossip/keys"):
            with socket.socket(socket.AF_UNIX) as control:
                control.connect(path)
                control.sendall(format_request("POST", route, {}))
                with control.makefile() as answer:
                    self.assertRegex(answer.read(), "(?s) 409 .*is a backup agent")
        self.says(agent, "this agent writes", current=True)
        self.assertEqual(json.loads(agent.get("/events")[1]), {"events": []})

    @step
    def delete_is_undone(self, member, agent) -> None:
        """All keys are deleted and compacted, and the backups bring them back."""
        agent.await_code(None)
        self.stored(1, agent)
        self.stored(self.put("second", "2"), agent)
        deleted = self.ctl("del", "--prefix", "")["header"]["revision"]
        self.stored(deleted, agent)
        self.ctl("compact", str(deleted))
        self.assertEqual(self.fetched(agent), {})
        agent.command(
            "keys", "restore", "--prefix", "", f"--revision={deleted - 1}", "--yes"
        )
        self.assertEqual(keys_of(member), BOTH)
        self.stored(self.put("first", "1"), agent)

    @step
    def wipe_stops_backups(self, member, agent) -> None:
        """The agent halts beside an empty etcd, and writes no key to it."""
        wipe(member)
        member.start()
        self.assertIn("keep the new cluster", agent.await_code("E2D-H27")["remedy"])
        self.assertEqual(self.ctl("get", "--prefix", "").get("kvs"), None)

    @step
    def restore_continues_backups(self, member, agent) -> None:
        """After a restore with etcd's own tool, a second generation has all keys."""
        restore(member, self.fetch(agent), *BUMP)
        self.await_generation(2, agent)
        self.assertEqual(self.fetched(agent), {**BOTH, "tick": "last"})

    @step
    def first_generation_is_pruned(self, agent) -> None:
        """No claim tells what the restore lost, and the second generation stays."""
        done = agent.e2d("snapshot", "prune", "--generation=1", "--yes")
        self.assertEqual(done.code, 0, done)
        self.assertIn("may lack writes", done.err)
        self.assertEqual(list(self.store.glob("*/000001-*/**/0*")), [])
        self.assertEqual(self.fetched(agent), {**BOTH, "tick": "last"})

    @step
    def stop_removes_the_agents_key(self, agent) -> None:
        """The agent stops in order, and has logged no traceback."""
        self.assertEqual(agent.stop(), 0)
        self.assertEqual(self.ctl("get", "--prefix", "/.e2d/agents/").get("kvs"), None)
        self.assertNotIn("Traceback", agent.log())
