"""Clients that a real etcd refuses because of their certificates."""

from __future__ import annotations

import contextlib
import re
import shlex
import socket
from datetime import UTC, datetime, timedelta
from pathlib import Path

from twisted.internet.task import Clock

from e2d.etcd.process.log_lines import parse_line
from e2d.etcd.refusals import LASTING_SECONDS, Refusals
from e2d.pki.issuing import SERVER_AUTH
from simulation.certificates import TestAuthority, trusting
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.daemon import E2D, Daemon, DaemonTestCase
from tests.harness.watching import PATIENCE, until
from tests.options import long, scaled


class RefusalsTestCase(DaemonTestCase):
    """One node with the default log level."""

    def node(self, etcd: EtcdLine) -> Daemon:
        """A node that is not started yet. The client ``pki/old`` has expired."""
        node = self.daemon(etcd)
        self.now = datetime.now(UTC)  # noqa: TID251 - real etcds look at the real date
        self.ours = self.authority(node.root / "pki")
        self.ours.issue("old", until=self.now - timedelta(days=1))
        node.configure(caCert=str(self.ours.ca), caKey=str(self.ours.write_key()))
        return node

    def authority(self, directory: Path) -> TestAuthority:
        """A new CA."""
        directory.mkdir()
        return TestAuthority.make(directory, self.now, directory.name)

    def connect(self, node: Daemon, files: str | None, ca: str = "pki") -> bool:
        """Whether a client with a certificate, or without any, gets an answer."""
        tls = trusting(node.root / ca / "ca.crt")
        if files:
            tls.load_cert_chain(node.root / f"{files}.crt", node.root / f"{files}.key")
        with (
            socket.create_connection(("127.0.0.1", node.client), PATIENCE) as plain,
            contextlib.suppress(OSError),
            tls.wrap_socket(plain, server_hostname="127.0.0.1") as secure,
        ):
            secure.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            return b"200" in secure.recv(100)
        return False


@on_each_line
class ReasonTests(RefusalsTestCase):
    """What each line of etcd logs."""

    def reported(self, node: Daemon, count: int) -> list[str]:
        """The warnings if the first refusals in etcd's log were to go on."""
        log = node.data / "e2d/etcd.log"
        until(
            "it logs",
            lambda: len(re.findall(r"rejected.*tls: ", log.read_text())) >= count,
        )
        clock = Clock()
        refusals = Refusals(clock, lambda: self.now)
        for _ in range(3):
            for line in log.read_bytes().splitlines():
                refusals.observe(parse_line(line))
            clock.advance(LASTING_SECONDS)
        return [warning.text for warning in refusals.warnings()]

    def test_reasons(self, etcd: EtcdLine) -> None:
        """Probes are no news; each fault of a certificate is named."""
        node = self.node(etcd)
        self.authority(node.root / "other").issue("shop")
        self.ours.issue("early", since=self.now + timedelta(hours=1))
        self.ours.issue("web", usages=[SERVER_AUTH])
        node.serve()
        for probe in (b"", b"GET /health HTTP/1.0\r\n\r\n"):
            with socket.create_connection(("127.0.0.1", node.client)) as plain:
                plain.sendall(probe)
        self.assertFalse(self.connect(node, None))
        self.assertEqual(self.reported(node, 2), [])
        clients = {
            "expired": ("pki/old",),
            "another CA": ("other/shop",),
            "not valid yet": ("pki/early",),
            "not valid for a client": ("pki/web",),
            "does not trust": ("other/shop", "other"),
        }
        for count, (reason, client) in enumerate(clients.items(), 3):
            self.assertFalse(self.connect(node, *client))
            self.assertRegex(self.reported(node, count)[-1], f"127.0.0.1 .*{reason}")
        (node.data / "e2d/etcd.log").write_text("")
        etcdctl = (etcd.binary("etcdctl"), "--cacert=other/ca.crt", "get", "a")
        node.run(
            *etcdctl,
            f"--endpoints=https://127.0.0.1:{node.client}",
            f"--command-timeout={scaled(1)}s",
        )
        self.assertIn("does not trust", str(self.reported(node, 1)))


@on_newest_line
class DaemonTests(RefusalsTestCase):
    """What an operator sees."""

    @long
    def test_expired(self, etcd: EtcdLine) -> None:
        """The status names the client and stays healthy. Its command helps."""
        node = self.node(etcd)
        node.serve()

        def warnings() -> list[str]:
            self.assertFalse(self.connect(node, "pki/old"))
            return [each for each in node.status()["warnings"] if "E2D-W64" in each]

        [said] = until("it warns", warnings, LASTING_SECONDS + PATIENCE)
        status = node.e2d("status")
        self.assertRegex(status.out, r"(?s)^serving: healthy.*E2D-W64.*expired")
        self.assertEqual((status.code, node.get("/readyz")[0]), (0, 200))
        self.assertIn('e2d_warning_code{code="E2D-W64"} 1', node.get("/metrics")[1])
        self.assertEqual(node.log().count("E2D-W64"), 1)
        self.assertNotIn("rejected connection", node.log())
        _, *words = shlex.split(said.split("`")[1].replace("NAME", "shop"))
        done = node.run(*E2D, *words)
        self.assertEqual(done.code, 0, done)
        self.assertTrue(self.connect(node, "shop/client"))
