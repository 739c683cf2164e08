"""One node with certificates that do not fit, on a real etcd."""

from __future__ import annotations

import re
import shlex
from datetime import UTC, datetime, timedelta
from pathlib import Path
from textwrap import dedent
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.x509.oid import ExtendedKeyUsageOID

from simulation.certificates import TestAuthority
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import E2D, Daemon, DaemonTestCase
from tests.packaging.tree import ROOT


class CertificateTests(DaemonTestCase):
    """What is wrong is said, and over when the file is replaced: no restart."""

    def setUp(self) -> None:
        """A CA."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        self.now = datetime.now(UTC)  # noqa: TID251 - real etcds look at the real date
        self.authority = TestAuthority.make(directory, self.now)
        for name in ("server", "peer", "client"):
            self.authority.issue(name)

    def told(self, node: Daemon, problem: str) -> None:
        """It is said everywhere, and with which code."""
        checked = node.e2d("config", "check")
        self.assertEqual(checked.code, 2, checked)
        self.assertIn(problem, checked.err)
        status = node.wait_status(
            f"it says {problem}", lambda status: problem in status["plan"]["reason"]
        )
        self.assertEqual(status["plan"]["code"], "E2D-W30")
        self.assertIn("e2d certs generate", status["plan"]["remedy"])
        self.assertIn(problem, node.get("/readyz")[1])
        self.assertIn(problem, node.log())

    def test_the_servers(self) -> None:
        """It expired yesterday; the next one names only hosts that clients ask."""
        self.authority.issue("server", until=self.now - timedelta(days=1))
        ca, insecure = str(self.authority.ca), {"insecure": True}
        node = self.daemon(
            newest(), caCert=ca, gossip=insecure, certs={"jsonGateway": True}
        )
        node.start()
        self.told(node, "server.crt contains a certificate that expired on")
        # e2d, which asks on loopback, takes it all the same.
        self.authority.issue(
            "server",
            names=["etcd.example"],
            usages=[ExtendedKeyUsageOID.SERVER_AUTH],
        )
        node.wait_ready()
        status = node.wait_status(
            "it warns of both", lambda status: len(_of_server(status)) == 2
        )
        said = _of_server(status)
        self.assertIn("may not be used as client: etcd's JSON gateway", said[0])
        self.assertIn("names etcd.example but not 127.0.0.1", said[1])
        checked = node.e2d("config", "check")
        self.assertEqual((checked.code, checked.out), (0, "ok\n"), checked)
        for each in said:
            _code, text = each.split(": ", 1)
            self.assertIn(text, node.log())
            self.assertIn(text, checked.err)

    def test_keys_that_only_etcd_takes(self) -> None:
        """Nothing is wrong with the files: what TLS says is passed on."""
        self.authority.issue("server", key=ed25519.Ed25519PrivateKey.generate())
        ca, insecure = str(self.authority.ca), {"insecure": True}
        node = self.daemon(newest(), caCert=ca, gossip=insecure)
        self.assertEqual(node.e2d("config", "check").code, 0)
        node.start()
        status = node.wait_status(
            "etcd serves, or it says why not",
            lambda status: (
                status["plan"]["code"] == "E2D-W30"
                or status["plan"]["kind"] == "content"
            ),
        )
        if status["plan"]["code"] is not None:  # what gRPC was built with decides
            self.assertIn("between e2d and etcd", status["plan"]["reason"])
            self.assertIn("RSA, or EC on the curve", status["plan"]["remedy"])
            self.authority.issue("server")
            node.wait_ready()

    def test_those_of_the_manual(self) -> None:
        """What its lines make is fit for the node that they are for."""
        manual = (ROOT / "docs/guide/security/tls.rst").read_text(encoding="utf-8")
        blocks = re.findall(r"code-block:: sh\n\n((?: {3}.*\n|\n)+)", manual)
        self.assertEqual(len(blocks), 5)
        node = self.daemon(newest())
        e2d = f'e2d() {{ {shlex.join(E2D)} "$@"; }}\n'
        made = node.run("bash", "-e", "-c", e2d + "".join(map(dedent, blocks)))
        self.assertEqual(made.code, 0, made)
        node.configure(
            clientAddr="10.0.2.15:2379",
            peerAddr={"host": "10.0.2.15", "advertise": "n1.example.com"},
            caCert=str(node.root / "n1/ca.crt"),
            gossip={"insecure": True},
        )
        checked = node.e2d("config", "check")
        self.assertEqual((checked.code, checked.out), (0, "ok\n"), checked)
        self.assertNotIn(".crt", checked.err)


def _of_server(status: dict[str, Any]) -> list[str]:
    """Warnings of the server's certificate."""
    return [each for each in status["warnings"] if "server.crt" in each]
