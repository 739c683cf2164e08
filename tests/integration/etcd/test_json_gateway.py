"""A client that speaks JSON to an etcd with TLS is served, or refused at once."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

from e2d.pki.issuing import SERVER_AUTH
from simulation.certificates import TestAuthority, trusting
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.options import long

RESTART = "run `e2d restart --socket "


@on_newest_line
class GatewayTests(DaemonTestCase):
    """One node."""

    def setUp(self) -> None:
        """A CA, and a client's certificate."""
        self.pki = Path(self.mktemp()).absolute()
        self.pki.mkdir()
        now = datetime.now(UTC)  # noqa: TID251 - real etcds look at the real date
        self.authority = TestAuthority.make(self.pki, now)
        self.authority.issue("shop")

    def node(self, etcd: EtcdLine, **keys) -> Daemon:
        """A node that serves. It has the CA's key unless it has certificates."""
        if not (self.pki / "server.crt").exists():
            keys["caKey"] = str(self.authority.write_key())
        ca, gossip = str(self.authority.ca), {"insecure": True}
        return self.serving(etcd, caCert=ca, gossip=gossip, EtcdLogLevel="warn", **keys)

    def issue(self, **server) -> None:
        """Make the node's certificates as an operator would."""
        self.authority.issue("peer")
        self.authority.issue("server", **server)

    def connect(self, node: Daemon, name: str = "shop") -> closing[Gateway]:
        """A client with a certificate."""
        tls = trusting(self.authority.ca)
        tls.load_cert_chain(self.pki / f"{name}.crt", self.pki / f"{name}.key")
        return closing(Gateway(node.client, tls=tls))

    def assert_served(self, node: Daemon) -> None:
        """A write succeeds, and nothing asks for a restart."""
        with self.connect(node) as client:
            self.assertGreater(client.put("colour", "blue"), 1)
        self.assertNotIn("restart", str(node.status()["warnings"]))

    def assert_refused(self, node: Daemon) -> None:
        """Etcd knows no such path, and has not tried to dial itself."""
        with self.connect(node) as client, self.assertRaisesRegex(GatewayError, "^404"):
            client.put("colour", "blue")
        self.assertNotIn("key usage", (node.data / "e2d/etcd.log").read_text())

    def adopt(self, node: Daemon, **keys) -> None:
        """Replace e2d by one with other keys; etcd keeps running."""
        pid = node.etcd_pid()
        node.kill()
        node.configure(**keys)
        node.serve()
        self.assertEqual(node.etcd_pid(), pid)

    def restart(self, node: Daemon) -> None:
        """Follow the advice."""
        node.wait_status("the advice", lambda each: RESTART in str(each["warnings"]))
        done = node.e2d("restart", "--yes")
        self.assertEqual(done.code, 0, done)

    def test_switched_on(self, etcd: EtcdLine) -> None:
        """It is off by default; the key alone switches it on."""
        node = self.node(etcd)
        self.assert_refused(node)
        self.adopt(node, certs={"jsonGateway": True})
        self.restart(node)
        self.assert_served(node)

    @long
    def test_operators_certificate(self, etcd: EtcdLine) -> None:
        """One that is good for a client needs no key in the configuration."""
        self.issue()
        self.assert_served(self.node(etcd))

    @long
    def test_named_certificate(self, etcd: EtcdLine) -> None:
        """With authentication the status names its user, and stays healthy."""
        self.issue()
        self.authority.issue("client")
        node = self.node(etcd)
        with self.connect(node) as client:
            for user in ("root", "client"):
                client.call("/v3/auth/user/add", name=user, password="pw")
                client.call("/v3/auth/user/grant", user=user, role="root")
            self.assertNotIn("JSON", str(node.status()["warnings"]))
            client.call("/v3/auth/enable")
        self.adopt(node)
        node.wait_status("the user", lambda each: "JSON" in str(each["warnings"]))
        done = node.e2d("status")
        self.assertEqual(done.code, 0, done)
        self.assertRegex(done.out, "(?s)healthy.*'server'")

    @long
    def test_unfit_certificate(self, etcd: EtcdLine) -> None:
        """Without the CA's key, the status says how to get the gateway."""
        self.issue(usages=[SERVER_AUTH])
        node = self.node(etcd, certs={"jsonGateway": True})
        self.assert_refused(node)
        self.issue()
        self.restart(node)
        self.assert_served(node)

    @long
    def test_left_on(self, etcd: EtcdLine) -> None:
        """An etcd with a gateway that cannot work is adopted without a word."""
        self.issue()
        node = self.node(etcd)
        self.issue(usages=[SERVER_AUTH])
        self.adopt(node)
        self.assertNotIn("restart", str(node.status()["warnings"]))
