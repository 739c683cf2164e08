"""Three agents beside three real members."""

import json
import random
import signal
from contextlib import ExitStack

from tests.harness.clients.load import Writers
from tests.harness.etcd.etcds import STEADY
from tests.harness.etcd.lines import line_at_hand
from tests.harness.machines.tunnels import Tunnel
from tests.harness.nodes.agents import SECONDS, AgentTestCase, keys_of, wipe
from tests.harness.watching import until
from tests.options import long


def only_writer(agents):
    """Wait until just one writes, and return it."""

    def find():
        found = [each for each in agents if each.alive and each.stored_revision()]
        return found[0] if len(found) == 1 else None

    return until("one agent writes", find, SECONDS, 0.2)


@long
class ClusterTests(AgentTestCase):
    """One of them writes, and the log has no gap."""

    def plain(self, line=None, size=3, **flags):
        """Members that sync their log, since they are killed."""
        members = super().plain(line, size, **flags)
        for each in members:
            each.arguments.remove("--unsafe-no-fsync")
            each.kill(signal.SIGTERM)
            each.start()
        return members

    def assert_whole(self, agents, *writers) -> None:
        """The store has each acknowledged write, and each revision."""
        self.stored(self.put("last", "x"), *agents)
        found = self.fetched(agents[0])
        for each in writers:
            self.assertGreater(each.count(), 0)
            self.assertEqual(each.acknowledged.items() - found.items(), set())
        listed = json.loads(agents[0].command("snapshot", "list", "--json"))
        self.assertEqual(len(listed["changes"]), 1, listed["changes"])
        self.assertEqual(len(list(self.store.glob("*/0*"))), 1)
        for each in agents:
            self.assertNotIn("Traceback", each.tell())

    def leader(self):
        """The member that leads."""
        answers = self.ctl("endpoint", "status", "--cluster")
        (url,) = (
            each["Endpoint"]
            for each in answers
            if each["Status"]["leader"] == each["Status"]["header"]["member_id"]
        )
        return next(each for each in self.etcds.nodes if url.endswith(str(each.client)))

    def test_kills(self) -> None:
        """Thirty times an agent is killed, or a member, or both; often the writer."""
        members = self.plain()
        agents, dice = self.guarded(*members), random.Random(1)
        writers = [Writers(e.client.port, f"{e.name}/", 1, 0.02) for e in members]
        with ExitStack() as stack:
            for each in writers:
                stack.enter_context(each.writing())
            for _ in range(30):
                agent = dice.choice([*agents, *[only_writer(agents)] * 3])
                victims = dice.choice([[agent], [agent.member], [agent, agent.member]])
                for each in victims:
                    each.kill()
                # Commands go to the first member.
                self.etcds.nodes.sort(key=lambda each: each.process is None)
                if dice.random() < 0.6:  # else it is back before its lease has ended
                    self.stored(self.put("tick", "x"), *agents)
                for each in victims:
                    each.start()
                keys_of(agent.member)
        self.assert_whole(agents, *writers)

    def test_maintenance(self) -> None:
        """Compactions, defragmentations, an upgrade, and a member that is replaced."""
        members = self.plain(line_at_hand("3.4"))
        agents = self.guarded(*members)
        writers = Writers(members[0].client.port, "key/", 1, 0.02)
        with writers.writing():
            for each in members:
                revision = self.put("tick", "x")
                self.ctl("defrag", "--cluster")
                each.kill(signal.SIGTERM)
                each.line = self.etcds.line = line_at_hand("3.5")
                each.start()
                self.stored(self.put("tick", "x"), *agents)
                self.ctl("compact", str(revision))
            agent = only_writer(agents)
            self.replace(agent.member)
            for each in agents:
                if each is not agent:
                    each.stop()
        self.assert_whole([agent], writers)

    def replace(self, member) -> None:
        """Remove a member, and add a new one at its address."""
        self.etcds.nodes.sort(key=lambda each: each is member)
        ids = {e["name"]: e["ID"] for e in self.ctl("member", "list")["members"]}
        self.ctl("member", "remove", f"{ids[member.name]:x}")
        wipe(member)
        self.ctl("member", "add", member.name, f"--peer-urls={member.peer_url}")
        member.arguments.append("--initial-cluster-state=existing")
        member.start()

    def test_failing_writer(self) -> None:
        """The next agent writes while the first has lost its way to the store."""
        members = self.plain()
        link = self.etcds.directory / "link"
        link.symlink_to(self.store)
        (first,) = self.guarded(members[0], snapshot={"file": f"file://{link}/"})
        second = self.agent(members[1])
        second.start()
        self.assertIn("stands by", second.await_code(None)["reason"])
        link.unlink()
        link.symlink_to("link")
        self.stored(self.put("third", "3"), second)
        link.unlink()
        link.symlink_to(self.store)
        self.assertIs(only_writer([first, second]), first)
        self.assert_whole([first, second])

    def test_drills(self) -> None:
        """A lone agent drills beside the leader, until one runs beside a follower."""
        members = self.plain(**STEADY)
        leader = self.leader()
        often = {"drill": {"delay": "1s", "interval": "5s"}}
        (first,) = self.guarded(leader, snapshot=often)
        second = self.agent(next(e for e in members if e is not leader), snapshot=often)

        def passed(agent):
            return agent.log().count("has passed a restore drill")

        until("the lone agent drills", lambda: passed(first), SECONDS, 0.5)
        second.start()
        until("the other one drills", lambda: passed(second), SECONDS, 0.5)
        before = passed(first)
        until("it drills again", lambda: passed(second) >= 3, SECONDS, 0.5)
        self.assertEqual(passed(first), before)

    def test_balancer(self) -> None:
        """One that takes turns is refused at once, and one that fails over later."""
        addresses = [each.client for each in self.plain()]
        tunnel = Tunnel(*addresses)
        self.addCleanup(tunnel.close)
        agent = self.agent(self.etcds.nodes[0], clientAddr=str(tunnel.address))
        agent.start()
        self.assertIn("(n1, n2, n3)", agent.await_code("E2D-H28")["reason"])
        self.assertEqual(list(self.store.iterdir()), [])
        self.assertIsNone(self.ctl("get", "--prefix", "/.e2d/").get("kvs"))
        agent.stop()

        tunnel.lead_to(addresses[0])
        agent.start()
        self.stored(1, agent)
        tunnel.lead_to(addresses[1])
        tunnel.cut()
        self.assertIn("(n1, n2)", agent.await_code("E2D-H28")["reason"])
