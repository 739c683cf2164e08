"""The tree of services that ``makeService`` returns."""

import os
import re
from pathlib import Path

from twisted.application.service import MultiService
from twisted.logger import globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from e2d.tap import makeService
from simulation.network.reactor import MemoryDaemonReactor
from tests.options import slow
from tests.packaging.tree import ROOT

PLAIN = "clientAddr: 127.0.0.1:2379\npeerAddr: 127.0.0.1:2380\n"
STORE = "snapshot: {file: 'file:///backups/'}\n"
RING = """
gossipAddr: 127.0.0.1:7980
gossip: {insecure: true}
discovery: {type: dns, name: etcd.test}
"""


def pictured(kind: str) -> list[str]:
    """The names in the manual's picture of a tree."""
    page = (ROOT / "docs/internals/architecture.rst").read_text()
    (picture,) = re.findall(rf"(?m)^   e2d +{kind}\n(?:     .+\n)+", page)
    return [line.split()[0] for line in picture.splitlines()]


def names(tree) -> list[str]:
    """The name of a service, and those of its children."""
    return [tree.name, *(child.name for child in tree)]


class TreeTests(SynchronousTestCase):
    """The children have their names before the start."""

    def tree(self, text: str):
        """Make the daemon of a configuration, in an empty directory."""
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        path = self.directory / "e2d.yaml"
        path.write_text(f"apiVersion: e2d.crit.sh/v1beta1\n{text}")
        self.reactor = MemoryDaemonReactor()
        tree = makeService({"config": str(path)}, self.reactor)
        globalLogPublisher.removeObserver(tree.complete_advice)
        return tree

    @slow
    def test_node(self) -> None:
        """A node's tree is as in the manual, and making it starts nothing."""
        tree = self.tree(PLAIN + STORE + RING)
        self.assertIsInstance(tree, MultiService)
        self.assertEqual(names(tree), pictured("a node"))
        self.assertFalse(tree.getServiceNamed("gossip").running)
        self.assertEqual(self.reactor.getDelayedCalls(), [])
        self.assertEqual(os.listdir(self.directory), ["e2d.yaml"])

    @slow
    def test_last_writes(self) -> None:
        """The last writes are stored after etcd's stop, before its clients close."""
        etcd = self.tree(PLAIN + STORE).getServiceNamed("etcd")
        self.assertEqual(names(etcd), ["etcd", "access", "last-writes", "supervisor"])

    @slow
    def test_agent(self) -> None:
        """An agent's tree is as in the manual."""
        tree = self.tree(f"kind: BackupAgent\nclientAddr: 127.0.0.1:2379\n{STORE}")
        self.assertEqual(names(tree), pictured("an agent"))

    @slow
    def test_features_off(self) -> None:
        """A feature that is off has no child."""
        missing = {*pictured("a node")} - {*names(self.tree(PLAIN))}
        self.assertEqual(missing, {"discovery", "gossip", "snapshots"})
