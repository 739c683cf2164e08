"""Makes clusters whose e2d has several etcds, and asks which ones they run."""

from __future__ import annotations

import json
import sysconfig
import venv
from pathlib import Path

from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import RestoreTestCase
from tests.harness.watching import get


def running_lines(*nodes):
    """The line of each node's etcd, as etcd itself reports it."""
    for node in nodes:
        node.wait_ready(FORMING)
    answers = [get(node.client, "/version", node.answers_within)[1] for node in nodes]
    return [json.loads(answer)["etcdserver"][:3] for answer in answers]


def set_version(version, *nodes):
    """Write ``etcd.version``, or remove it."""
    for node in nodes:
        node.configure(etcd={**node.keys["etcd"], "version": version})


def etcdctl(node, *words):
    """The output of ``e2d etcdctl``."""
    done = node.run(*node.program, "etcdctl", "-c", str(node.config), *words)
    assert done.code == 0, done
    return done.out


def reboot(node):
    """Kill e2d and etcd, and start e2d again."""
    node.crash()
    node.serve(FORMING)


class LinesCase(RestoreTestCase):
    """Clusters whose e2d has several etcds."""

    def package(self, *lines):
        """The command ``e2d`` of this tree, in a Python with these bundled etcds."""
        prefix = Path(self.mktemp()).absolute()
        venv.create(prefix, symlinks=True)
        (libraries,) = prefix.glob("lib/python*/site-packages")
        (libraries / "ours.pth").write_text(sysconfig.get_path("purelib"))
        etcds = prefix / "libexec/e2d/etcd"
        etcds.mkdir(parents=True)
        for line in lines:
            (etcds / line).symlink_to(line_at_hand(line).directory)
        return str(prefix / "bin/python"), "-m", "e2d"

    def bundled(self, program, version, **keys):
        """A cluster without nodes. Their PATH has etcd 3.7."""
        keys = {"snapshot": self.directory(), "evictAfter": "1h", **keys}
        cluster = self.cluster(line_at_hand("3.7"), etcd={"version": version}, **keys)
        cluster.program = program
        return cluster

    def single(self, program, version):
        """Such a cluster of one node, which serves."""
        cluster = self.bundled(program, version, requiredClusterSize=1, discovery=None)
        node = cluster.add("n1")
        node.serve()
        return cluster, node
