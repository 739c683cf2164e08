"""Another version of etcd on the data of one node: e2d only stops what is not safe."""

from __future__ import annotations

import signal
import socket
from http.client import HTTPConnection

from e2d.etcd.data.membership import MAXIMUM_LOG_BYTES
from tests.harness.clients.load import Gateway
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import line_at_hand, on_each_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.watching import get, until
from tests.options import long, scaled


def install(node: Daemon, etcd: EtcdLine, flags: dict[str, str] | None = None) -> None:
    """Configure another etcd."""
    changed = {"binary": etcd.binary("etcd"), "extraArgs": flags or {}}
    node.configure(etcd={**node.keys["etcd"], **changed})


class RestartCase(DaemonTestCase):
    """Restarts of a cluster of one."""

    def restart(self, node: Daemon) -> None:
        """The restart succeeds, and the key is still there."""
        done = node.e2d("restart", "--yes")
        self.assertEqual(done.code, 0, done)
        self.assertIn("b", node.etcdctl("get", "a").out)

    def refused(self, node: Daemon, step: str, *options: str) -> None:
        """The restart names the missing step, and leaves etcd running."""
        before = node.etcds()
        done = node.e2d("restart", "--yes", *options)
        self.assertEqual((done.code, node.etcds()), (1, before), done)
        self.assertIn(step, " ".join(done.err.split()))


@on_each_line
class FlagTests(RestartCase):
    """Values that etcd parses, and rejects only at its start."""

    def test_invalid_value(self, etcd: EtcdLine) -> None:
        """Etcd is not stopped for them."""
        node = self.serving(etcd)
        install(node, etcd, {"election-timeout": "1"})
        self.refused(node, "--election-timeout[1ms] should be at least")


class AloneTests(RestartCase):
    """A cluster of one."""

    def test_refused_settings(self) -> None:
        """After a refusal, an etcd that crashes comes back with the old settings."""
        node = self.serving(line_at_hand("3.7"))
        node.configure(etcd={**node.keys["etcd"], "binary": str(node.root / "none")})
        self.refused(node, "etcd.binary")
        self.refused(node, "etcd.binary", "--rolling")
        before = node.etcds()
        node.kill_etcd()
        until("etcd runs again", lambda: node.etcds() not in ([], before))
        node.wait_ready()

    @long
    def test_health_request(self) -> None:
        """Etcd 3.4 answers it with a v2 request, which stays in its log."""
        node = self.serving(line_at_hand("3.4"))
        get(node.client, "/health", 30.0)
        install(node, line_at_hand("3.7"))
        self.refused(node, "{snapshot-count: 1}")

    def with_v2_key(self) -> Daemon:
        """A node of 3.4 whose etcd once had the v2 API enabled."""
        old = line_at_hand("3.4")
        node = self.daemon(old)
        wrapper = node.root / "etcd"
        wrapper.write_text(f'#!/bin/sh\nexec {old.binary("etcd")} "$@" --enable-v2\n')
        wrapper.chmod(0o755)
        node.configure(etcd={**node.keys["etcd"], "binary": str(wrapper)})
        node.serve()
        connection = HTTPConnection(node.endpoint, timeout=scaled(30))
        self.addCleanup(connection.close)
        connection.request("PUT", "/v2/keys/left?value=over")
        self.assertEqual(connection.getresponse().status, 201)
        node.etcdctl("put", "a", "b")
        return node

    def test_way_back(self) -> None:
        """What is older is held, and the data serves again with what wrote it."""
        old, new = line_at_hand("3.5"), line_at_hand("3.7")
        node = self.serving(new)
        node.etcdctl("put", "a", "b")
        until(
            "the cluster's version is written down",
            lambda: '"etcdcluster":"3.7' in get(node.client, "/version", 5.0)[1],
        )
        install(node, old)
        self.refused(node, f"e2d etcdctl -c {node.config} downgrade enable 3.6")
        node.send(signal.SIGHUP)
        until("it is reloaded", lambda: node.log().count("Reloaded etcd.binary") == 2)
        node.kill_etcd()
        held = node.wait_status("it is held", lambda s: s["plan"]["code"] == "E2D-H22")
        self.assertIn("run etcd 3.7 here", str(held["plan"]))
        self.assertEqual(node.etcds(), [])
        install(node, new)
        self.restart(node)

    def test_skipped(self) -> None:
        """It may go where etcd lets it: 3.7.4 reads the log of 3.4 and 3.5."""
        node = self.serving(line_at_hand("3.4"))
        node.etcdctl("put", "a", "b")
        install(node, line_at_hand("3.7"))
        self.restart(node)

    def test_v2_key(self) -> None:
        """Etcd is not stopped for a version that would panic on its log."""
        node = self.with_v2_key()
        install(node, line_at_hand("3.7"))
        self.refused(node, "{snapshot-count: 1}")
        self.refused(node, "{snapshot-count: 1}", "--rolling")

    @long
    def test_v2_key_in_long_log(self) -> None:
        """A log that is too long to be searched is refused, and the advice works."""
        node = self.with_v2_key()
        gateway = Gateway(node.client)
        self.addCleanup(gateway.close)
        for _ in range(MAXIMUM_LOG_BYTES >> 20):
            gateway.put("large", "x" * (1 << 20))
        install(node, line_at_hand("3.7"))
        self.refused(node, "{snapshot-count: 1}")
        install(node, node.etcd, {"snapshot-count": "1"})
        self.restart(node)
        install(node, line_at_hand("3.7"))
        self.restart(node)

    @long
    def test_v2_key_steps(self) -> None:
        """The printed steps lead to 3.6, which also checks Raft's snapshot."""
        node, new = self.with_v2_key(), line_at_hand("3.6")
        install(node, new)
        self.refused(node, "etcd 3.4 here first, once with etcd.extraArgs {snapshot-c")
        install(node, node.etcd, {"snapshot-count": "1"})
        self.restart(node)
        install(node, new)
        self.refused(node, "{v2-deprecation: write-only-skip-check}")
        install(node, new, {"v2-deprecation": "write-only-skip-check"})
        self.restart(node)
        install(node, line_at_hand("3.7"))
        self.restart(node)

    @long
    def test_binary_flag_and_port(self) -> None:
        """Nor is etcd stopped for a missing binary, a bad flag or a port in use."""
        node = self.serving(line_at_hand("3.7"))
        node.configure(etcd={**node.keys["etcd"], "binary": str(node.root / "none")})
        self.refused(node, "etcd.binary")
        install(node, node.etcd, {"max-txn-ops": "many"})
        self.refused(node, "correct etcd.extraArgs")
        install(node, node.etcd)
        node.kill()
        with socket.create_server(("127.0.0.1", 0)) as other:
            node.configure(peerAddr=f"127.0.0.1:{other.getsockname()[1]}")
            node.serve()
            self.refused(node, "the port is in use")
