"""Runs ``e2d wait`` on real clusters."""

from __future__ import annotations

from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import Cluster
from tests.harness.snapshots.restores import RestoreTestCase
from tests.options import scaled


def words(node, condition, seconds):
    """The command line of a wait."""
    options = ("--timeout", f"{seconds:.0f}s", "-c", str(node.config))
    return (*node.program, "wait", "--for", condition, *options)


def holds(node, condition):
    """Wait for a condition."""
    done = node.run(*words(node, condition, scaled(60)), seconds=scaled(90))
    assert (done.code, done.out) == (0, ""), done


def fails(node, condition, word):
    """A condition never holds, and at last for a reason with this word."""
    for _ in range(int(scaled(10))):
        done = node.run(*words(node, condition, 3))
        assert done.code == 1, done
        if word in done.err:
            return
    raise AssertionError(done)


def with_socket(node):
    """Name a node's socket, so that a wait for it tries no other daemon's."""
    node.configure(api={**node.keys["api"], "socket": str(node.root / "e2d.sock")})
    return node


class NamedSockets(Cluster):
    """A cluster whose nodes have ``api.socket``."""

    def add(self, *arguments, **keys):
        """See `Cluster.add`."""
        return with_socket(super().add(*arguments, **keys))


class WaitTestCase(RestoreTestCase):
    """Makes such clusters."""

    def cluster(self, line=None, tls=None, **keys):
        """A cluster without nodes."""
        cluster = NamedSockets(line or newest(), tls, **keys)
        self.addCleanup(self._end_cluster, cluster)
        return cluster
