"""Most keys are deleted: each status says so, and hooks hear of it once."""

import re
from base64 import b64encode
from contextlib import closing
from itertools import batched
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import newest
from tests.harness.manual.pages import shell_at
from tests.harness.monitoring.hooks import appending_to, events_in
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command, start
from tests.harness.watching import until
from tests.options import long


def encoded(text):
    """A key as etcd's gateway takes it."""
    return b64encode(text.encode()).decode()


def fill(node, prefix, count):
    """Create so many keys, a tenth below each digit, and return the last revision."""
    with closing(Gateway(node.client)) as gateway:
        for numbers in batched(range(count), 100, strict=False):
            keys = (encoded(f"{prefix}{number % 10}/{number}") for number in numbers)
            puts = [{"request_put": {"key": key}} for key in keys]
            answer = gateway.call("/v3/kv/txn", success=puts)
    return int(answer["header"]["revision"])


def delete(node, first, end):
    """Delete a range of keys in one request, and return its revision."""
    with closing(Gateway(node.client)) as gateway:
        answer = gateway.call(
            "/v3/kv/deleterange", key=encoded(first), range_end=encoded(end)
        )
    return int(answer["header"]["revision"])


def notice_on(node, revision):
    """Wait for the notice of the delete at a revision; return its counts."""

    def is_there(status):
        return (status["many_keys_deleted"] or {}).get("first_revision") == revision

    notice = node.wait_status("it has the notice", is_there, FORMING)
    return tuple(
        notice["many_keys_deleted"][key] for key in ("keys_before", "keys_left")
    )


def page_of(node):
    """What a browser gets."""
    asked = Request(f"http://127.0.0.1:{node.api}/", None, {"Accept": "text/html"})
    with build_opener(ProxyHandler({})).open(asked, timeout=FORMING) as page:
        return page.read().decode()


class Hooked:
    """Gives all nodes one hook."""

    def hooks(self):
        """The configuration of that hook."""
        self.events = Path(self.mktemp()).absolute()
        return [{"command": appending_to(self.events)}]

    def assert_sent(self, *revisions):
        """Hooks have got one event for each of these deletes. Returns the last."""

        def sent():
            events = events_in(self.events)
            return [each for each in events if each["event"] == "many-keys-deleted"]

        until("hooks have the event", lambda: len(sent()) >= len(revisions), FORMING)
        self.assertEqual(tuple(each["first_revision"] for each in sent()), revisions)
        return sent()[-1]


class NodeCase(Hooked, LogCase):
    """Three nodes with a change log."""

    def three(self, older=0):
        """Start them, the first so many with the last release, and write 5,000 keys."""
        snapshot = {**self.directory(), **LOGGED}
        self.cluster = self.backed_up(newest(), snapshot=snapshot, hooks=self.hooks())
        nodes = self.cluster.prepare(3)
        for node in nodes[:older]:
            install(node, PREVIOUS)
        start(*nodes)
        self.cluster.await_voters(*self.cluster.nodes)
        self.stored(fill(nodes[0], "/kept/", 500), *nodes)
        self.stored(fill(nodes[0], "/orders/", 4500), *nodes)
        return nodes


class StoryTests(NodeCase):
    """The usual accident."""

    def test_nine_tenths(self) -> None:
        """The status stays healthy, and has a command that shows the deletes."""
        nodes = self.three()
        revision = delete(nodes[0], "/orders/", "/orders0")
        for node in nodes:
            self.assertEqual(notice_on(node, revision), (5000, 500))
        node = nodes[1]
        until("it is healthy", lambda: "serving: healthy" in node.e2d("status").out)
        text = command(node, "status").out
        self.assertIn("500 of 5,000", text)
        self.assertNotIn("orders", text + page_of(node))
        (line,) = re.findall(r"`(e2d keys history [^`]*)`", text)
        shown = shell_at(node.places.machine, node.root, node.environment())(line)
        self.assertRegex(shown.stdout, rf"revision {revision} +deleted 4,500 keys")
        self.assertIn(f"--prefix /orders/ --revision {revision - 1}", shown.stdout)
        until("the page has the mark", lambda: 'class="deleted"' in page_of(node))
        event = self.assert_sent(revision)
        self.assertFalse(event["problem"])

        sender = self.cluster.nodes[event["node"]]
        sender.stop()
        sender.serve()
        self.assertEqual(notice_on(sender, revision), (5000, 500))
        self.stored(fill(sender, "/orders/", 4500), *nodes)
        everything = delete(sender, "\0", "\0")
        for node in nodes:
            self.assertEqual(notice_on(node, everything), (5000, 0))
        self.assert_sent(revision, everything)


@long
class SlowTests(NodeCase):
    """A script deletes the keys in many requests."""

    def test_writer_changes(self) -> None:
        """The next writer of the log adds the rest to the same notice."""
        nodes = self.three()
        writer = self.stored(fill(nodes[0], "/more/", 4000), *nodes)
        others = [node for node in nodes if node is not writer]

        def delete_slowly(prefix, writers):
            revisions = []
            for digit in range(10):
                first, end = f"{prefix}{digit}", prefix + chr(ord("1") + digit)
                revisions.append(delete(others[0], first, end))
                self.stored(revisions[-1], *writers)
            return revisions[0]

        revision = delete_slowly("/orders/", nodes)
        self.assertEqual(notice_on(writer, revision), (9000, 4500))
        self.assert_sent(revision)
        writer.stop()
        delete_slowly("/more/", others)
        for node in others:
            until(
                "all is counted", lambda n=node: notice_on(n, revision) == (9000, 500)
            )
        self.assert_sent(revision)


@long
class LastReleaseTests(NodeCase):
    """Nodes of the last release find the new key."""

    def test_old_nodes_ignore_it(self) -> None:
        """They stay healthy, and the event does not depend on them."""
        nodes = self.three(older=3)
        # The follower with the lowest ID writes the log.
        new, *old = sorted(nodes, key=lambda node: int(node.identity()[1], 16))
        new.stop()
        install(new)
        new.serve()
        until(
            "the new node writes the log again",
            lambda: (
                {node.status()["snapshots"]["changes"]["writer"] for node in nodes}
                == {new.name}
            ),
            FORMING,
        )
        self.stored(fill(new, "/kept/", 1), new)
        revision = delete(new, "/orders/", "/orders0")
        self.assertEqual(notice_on(new, revision), (5000, 500))
        self.cluster.await_looks(2, *nodes)
        self.assert_sent(revision)
        for node in old:
            self.assertIn("serving: healthy", command(node, "status").out)
            self.assertNotIn("Traceback", node.log())


@long
class RestoreTests(LogCase):
    """A restored cluster inherits the key."""

    def test_restore_ends_the_notice(self) -> None:
        """The notice was about the revisions of the cluster that was replaced."""
        _, node = self.one(newest())
        fill(node, "/orders/", 2000)
        revision = delete(node, "/orders/", "/orders0")
        self.assertEqual(notice_on(node, revision), (2001, 1))
        self.stored(fill(node, "/kept/", 1), node)
        self.recover(node)
        self.assertIn("first_revision", node.ctl("get", "/.e2d/deletes"))
        self.assertIsNone(node.status()["many_keys_deleted"])


@long
class AgentTests(Hooked, AgentTestCase):
    """Three agents, whose own keys are deleted too."""

    def test_everything_below_slash(self) -> None:
        """They elect their writer again, and one of them tells its hook."""
        agents = self.guarded(*self.plain(size=3), hooks=self.hooks())
        self.stored(fill(agents[0], "/orders/", 3000), *agents)
        revision = delete(agents[0], "/", "0")
        for agent in agents:
            self.assertEqual(notice_on(agent, revision), (3002, 2))
        text = agents[2].command("status")
        self.assertIn(f"--since {revision}", text)
        self.stored(self.put("third", "3"), *agents)
        self.assert_sent(revision)
