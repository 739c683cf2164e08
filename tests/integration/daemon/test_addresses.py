"""A node's addresses change while e2d is down and etcd keeps running."""

from __future__ import annotations

from typing import Any

from tests.harness.clients.load import Gateway
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.ports import free_ports
from tests.harness.watching import PATIENCE, is_running, until


@on_newest_line
class ChangedAddressTests(DaemonTestCase):
    """What e2d says is what is so, and ``e2d restart`` is what it advises."""

    def killed(self, etcd: EtcdLine) -> Daemon:
        """A node whose e2d was killed."""
        node = self.serving(etcd)
        Gateway(node.client, PATIENCE).put("kept", "yes")
        node.kill()
        return node

    def test_clients(self, etcd: EtcdLine) -> None:
        """An etcd at the old ``clientAddr`` is said to be there, and not to start."""
        node = self.killed(etcd)
        before, old = node.etcd_pid(), node.client
        (node.client,) = free_ports(1)
        node.configure(clientAddr=node.endpoint)
        node.start()
        status = node.wait_status(
            "elsewhere", lambda status: status["plan"]["code"] == "E2D-H12"
        )
        self.assertEqual(status["etcd"]["client_url"], f"http://127.0.0.1:{old}")
        until("it is not ready", lambda: node.get("/readyz")[0] == 503)
        shown = node.e2d("status", "--full")
        self.assertIn(f"at http://127.0.0.1:{old}, ", " ".join(shown.out.split()))
        self.assertIn("e2d restart", shown.out.partition("\n\n")[0])
        self.assertRegex(node.log(), "What to do: .*e2d restart.*E2D-H12")
        self.assertTrue(is_running(before))
        done = node.e2d("restart", "--yes")
        self.assertEqual((done.code, done.err), (0, ""))
        node.wait_ready()
        self.assertEqual(Gateway(node.client, PATIENCE).get("kept"), "yes")
        status = node.wait_status("all is well", _well)
        self.assertEqual(status["etcd"]["client_url"], f"http://{node.endpoint}")
        (member,) = status["cluster"]["members"]
        self.assertEqual(member["client_urls"], [f"http://{node.endpoint}"])

    def test_peers(self, etcd: EtcdLine) -> None:
        """An etcd at the old ``peerAddr`` serves, and after a restart is at the new."""
        node = self.killed(etcd)
        old = node.peer
        (node.peer,) = free_ports(1)
        node.configure(peerAddr=f"127.0.0.1:{node.peer}")
        node.serve()
        status = node.wait_status("all is well", _well)
        self.assertEqual(status["etcd"]["peer_url"], f"http://127.0.0.1:{old}")
        self.assertEqual(_peer_urls(status), [f"http://127.0.0.1:{old}"])
        said = node.wait_status("what differs", _warnings)
        self.assertIn("--listen-peer-urls", _warnings(said)[0])
        self.assertIn(
            f"(`e2d restart --socket {said['node']['socket']}`)", _warnings(said)[0]
        )
        self.assertIn("--listen-peer-urls", node.log())
        done = node.e2d("restart", "--yes")
        self.assertEqual((done.code, done.err), (0, ""))
        new = f"http://127.0.0.1:{node.peer}"
        status = node.wait_status(
            "all is well at the new address",
            lambda status: _well(status) and _peer_urls(status) == [new],
        )
        self.assertEqual(status["etcd"]["peer_url"], new)
        self.assertEqual(_warnings(status), [])
        self.assertEqual(Gateway(node.client, PATIENCE).get("kept"), "yes")


def _well(status: dict[str, Any]) -> bool:
    return bool(status["plan"]["kind"] == "content")


def _peer_urls(status: dict[str, Any]) -> list[str]:
    (member,) = status["cluster"]["members"]
    urls: list[str] = member["peer_urls"]
    return urls


def _warnings(status: dict[str, Any]) -> list[str]:
    return [each for each in status["warnings"] if "with settings" in each]
