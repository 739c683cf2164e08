"""Warnings of real nodes, in the status, the metrics and the pages of other nodes."""

import sys
from urllib.request import Request, urlopen

from e2d.status.document import Status
from e2d.status.headline import headline
from e2d.status.json_form import from_json
from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command, start
from tests.harness.watching import until
from tests.options import long, scaled

WITHOUT_UPKEEP = """
import runpy
from e2d.snapshots.writing.changes import tidying
tidying.UPKEEP_SECONDS *= 1000
runpy.run_module("e2d", run_name="__main__")
"""
"""An e2d that does not close a hole in its log after a minute. No setting does that."""


def warnings(node, code):
    """The warnings with a code that a node knows, by the nodes that give them."""
    details = node.status()["warning_details"]
    return {each["node"]: each for each in details if each["code"] == code}


def first_line(node):
    """The first line of its status, as this release words it."""
    return headline(from_json(Status, node.status()))


def page(node):
    """The source of its status page."""
    request = Request(f"http://127.0.0.1:{node.api}/", headers={"Accept": "text/html"})
    with urlopen(request, timeout=scaled(10)) as answer:  # noqa: S310 - the URL is http
        return answer.read().decode()


class WarningTests(LogCase):
    """No browser is open."""

    def test_lost_object(self) -> None:
        """The status and the metrics warn of it, until the remedy is applied."""
        _, node = self.one(newest())
        node.kill()
        node.start(program=(sys.executable, "-c", WITHOUT_UPKEEP, "run"))
        node.wait_ready()
        for key in "abc":
            self.stored(self.gateway.put(key, "x"), node)
        taken = node.status()["snapshots"]["taken"]
        self.objects()[-2].unlink()
        until("it warns", lambda: warnings(node, "E2D-W38"), FORMING)
        self.assertIn(f"e2d snapshot save -c {node.config}", node.e2d("status").out)
        self.assertIn('e2d_warning_code{code="E2D-W38"} 1', node.get("/metrics")[1])
        self.assertIn(f"<code>e2d snapshot save -c {node.config}</code>", page(node))
        self.assertTrue(warnings(node, "E2D-W38"))
        command(node, "snapshot", "save")
        until("the warning ends", lambda: not warnings(node, "E2D-W38"), FORMING)
        self.assertNotIn("Taking a new snapshot", node.log())
        self.assertEqual(node.status()["snapshots"]["taken"], taken)  # by the daemon

    @long
    def test_beside_a_release(self) -> None:
        """Nodes and commands of both versions read each other's warnings."""
        cluster = self.backed_up(
            newest(),
            snapshot={**self.directory(), **LOGGED},
            hooks=[{"command": ["/bin/false"]}],
        )
        old, new, other = nodes = cluster.prepare(3)
        install(old, PREVIOUS)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        until("all hooks fail", lambda: len(warnings(new, "E2D-W48")) == 3, FORMING)
        for node in (old, new):  # until then, the missing backup comes first
            until(
                "the hook is worst", lambda n=node: "hook 1" in first_line(n), FORMING
            )
        heard = warnings(new, "E2D-W48")
        self.assertIsNotNone(heard[old.name]["since"])
        self.assertIsNotNone(heard[other.name]["since"])
        unfolded, _, folded = page(new).partition('id="more-warnings"')
        self.assertIn("Runbook E2D-W48", unfolded)
        self.assertIn("Runbook E2D-W33", folded)
        until(
            "the release hears both",
            lambda: str(old.status()["other_nodes"]).count("E2D-W48: hook 1") == 2,
        )
        self.assertRegex(new.e2d("status").out, "(?s)hook 1.*E2D-W33.*E2D-W48")
        install(old)
        self.assertRegex(old.e2d("status").out, "(?s)hook 1.*E2D-W33.*E2D-W48")
        install(new, PREVIOUS)
        self.assertIn("E2D-W48: hook 1", new.e2d("status").out)


@long
class SteadyTests(LogCase):
    """A healthy cluster raises no false alarm while keys and users are added."""

    def check(self, release=None, **snapshot):
        """:param release: that of the leader, which writes the backups."""
        snapshot = {**self.directory(), **snapshot}
        cluster = self.backed_up(newest(), snapshot=snapshot)
        first, *others = nodes = cluster.prepare(3)
        for node in nodes:
            socket = str(node.root / "control.sock")
            node.configure(api={**node.keys["api"], "socket": socket})
        if release:
            install(first, release)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        member_id = first.status()["cluster"]["member"]["member_id"]
        cluster.leader().ctl("move-leader", member_id)

        def alarms():
            lines = (headline(from_json(Status, node.status())) for node in nodes)
            return [line for line in lines if not line.startswith("serving: healthy")]

        until("all are healthy", lambda: not alarms(), FORMING)
        for number in range(300):
            cluster.write(others[0], 1)
            if number % 100 == 50:
                first.ctl("role", "add", f"role{number}")
            self.assertEqual(alarms(), [])

    def test_log(self) -> None:
        """With the change log."""
        self.check(**LOGGED)

    def test_no_log(self) -> None:
        """Without it."""
        self.check(continuous={"enabled": False})

    def test_older_writer(self) -> None:
        """Beside the last release."""
        self.check(PREVIOUS, **LOGGED)
