"""The steps that ``e2d scale`` prints for a single node."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.init import settings
from e2d.cli.members.growing import growing_steps
from e2d.cli.terminal import Failed, WrongUsage
from e2d.status.document import status_of
from e2d.status.report import SnapshotReport
from simulation.fake_daemon import serving_report
from tests.harness.manual.growing import Steps

ON_NETWORK = {
    "peer_url": "https://10.0.0.1:2380",
    "client_url": "https://10.0.0.1:2379",
}
OF_INIT = settings.cluster_text(None, settings.members(None, None, None), {})


def printed(size=3, node=(), etcd=ON_NETWORK, store=None):
    """The steps for the packaged service, or with these changes to its status."""
    report = serving_report()
    report = evolve(
        report,
        node=evolve(report.node, **dict(node)),
        child=evolve(report.child, **etcd),
        snapshots=store and SnapshotReport(store=store, interval=60.0),
    )
    return "\n".join(growing_steps(status_of(report), size))


class StepTests(SynchronousTestCase):
    """The steps fit the node."""

    def test_keys(self):
        """They give the file of ``e2d init`` the size, and this node as a peer."""
        steps = Steps.read(printed(5), "10.0.0.")
        node = settings.checked(steps.edited(OF_INIT))
        self.assertEqual(node.required_cluster_size, 5)
        peers = [str(peer) for peer in node.discovery.initial_peers]
        self.assertEqual(peers, [f"10.0.0.{number}:7980" for number in range(1, 6)])

    def test_ipv6(self):
        """The node's own address has its brackets."""
        said = printed(etcd={**ON_NETWORK, "peer_url": "https://[fd00::1]:2380"})
        self.assertIn('["[fd00::1]:7980", ', said)

    def test_blank_left(self):
        """An address that was not filled in fails the check, before the restart."""
        text = Steps.read(printed(), None).edited(OF_INIT)
        self.assertRaises(WrongUsage, settings.checked, text)

    def test_service(self):
        """Under the package, systemd restarts and starts e2d."""
        steps = Steps.read(printed(), None)
        self.assertEqual(steps.restart[1:], ["systemctl restart e2d"])
        self.assertEqual(steps.start, "systemctl enable --now --no-block e2d")

    def test_by_hand(self):
        """Otherwise the commands name the process and the file, quoted for a shell."""
        node = {"socket": "/my db/e2d.sock", "config": "/my db/e2d.yaml"}
        steps = Steps.read(printed(node=node), None)
        run = "e2d run -c '/my db/e2d.yaml'"
        self.assertEqual((steps.restart[1:], steps.start), (["kill 4242", run], run))

    def test_loopback(self):
        """If peers or clients use loopback, the node has to move to a network."""
        self.assertNotIn("loopback", printed())
        for key in ON_NETWORK:
            said = printed(etcd={**ON_NETWORK, key: "http://127.0.0.1:1"})
            self.assertNotIn("127.0.0.1", said)
            node = settings.checked(Steps.read(said, "10.0.0.").edited(OF_INIT))
            self.assertEqual(str(node.network), "10.0.0.0/24")

    def test_loopback_without_tls(self):
        """Before the steps, it says that etcd would be open to the network."""
        for scheme, host, is_told in (
            ("http", "127.0.0.1", True),
            ("https", "127.0.0.1", False),
            ("http", "10.0.0.1", False),
        ):
            said = printed(etcd=dict.fromkeys(ON_NETWORK, f"{scheme}://{host}:1"))
            self.assertEqual("TLS" in said.partition("\n1. ")[0], is_told)

    def test_store(self):
        """Only a directory has to be shared."""
        self.assertIn("share", printed(store="file:///backups/"))
        self.assertNotIn("share", printed(store="s3://backups/"))

    def test_etcd_with_bugs(self):
        """An etcd that would not start again after the restart is named first."""
        for version, is_named in (("3.5.2", True), ("3.5.16", False), (None, False)):
            said = printed(etcd={**ON_NETWORK, "version": version})
            self.assertEqual("known bugs" in said.partition("\n1. ")[0], is_named)

    def test_no_file(self):
        """The node needs one first, with the same data directory."""
        error = self.assertRaises(Failed, printed, node={"config": "defaults"})
        self.assertIn("dataDir: /var/lib/e2d", error.message)
