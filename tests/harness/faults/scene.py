"""The nodes that a fault is done to, and the first lines of their status."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.machines.network import Network, translation_missing
from tests.harness.monitoring.alerts import Scrapes
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import ClusterTestCase
from tests.harness.nodes.conditions import with_socket
from tests.harness.nodes.daemon import Daemon

_FIRST_LINES = re.compile(
    r".*?(?=^(then:|see:|warning|paused|recovery|jobs|$)|\Z)", re.MULTILINE | re.DOTALL
)


def first_lines(node) -> str:
    """The headline of ``e2d status`` and its advice, as one line."""
    done = node.e2d("status")
    return " ".join(_FIRST_LINES.match(done.out or done.err)[0].split())


def with_mounts(script: str = ":") -> tuple[str, ...]:
    """A wrapper that gives e2d a mount namespace, and runs a script there first."""
    if subprocess.run(["unshare", "--mount", "true"], check=False).returncode:
        raise SkipTest("this user cannot make a mount namespace")
    return ("unshare", "--mount", "sh", "-ec", f'{script}; exec "$@"', "sh")


def in_mounts(node, script: str) -> None:
    """Run a script in the mount namespace that a node has of `with_mounts`."""
    namespace = Path(f"/proc/{node.running.pid}/ns/mnt")
    assert namespace.readlink() != Path("/proc/self/ns/mnt").readlink()
    done = node.run("nsenter", f"--mount={namespace}", "sh", "-ec", script)
    assert done.code == 0, done


def with_names(node, hosts: str = "") -> tuple[str, ...]:
    """A wrapper under which only these hosts resolve, and no name server answers."""
    assert node.places.machine.namespace is not None
    files = {
        "hosts": f"127.0.0.1 localhost\n{hosts}",
        "nsswitch.conf": "hosts: files dns\n",
        "resolv.conf": "nameserver 127.0.0.1\n",
    }
    for name, text in files.items():
        (node.root / name).write_text(text)
    return with_mounts("; ".join(f"mount --bind {e} /etc/{e}" for e in files))


def unprivileged() -> tuple[str, ...]:
    """A wrapper under which the modes of files bind root too."""
    if os.geteuid() != 0:
        return ()
    rights = "-dac_override,-dac_read_search"
    return ("setpriv", f"--bounding-set={rights}", f"--inh-caps={rights}")


def serve(node, wrapper=()):
    """Start a node, and return it once it serves."""
    node.start(wrapper=wrapper)
    node.wait_ready()
    return node


def restart(node, wrapper=(), **keys) -> None:
    """Stop a node, and start it with these keys changed."""
    node.stop()
    node.configure(**keys)
    node.start(wrapper=wrapper)


class Scene(ClusterTestCase, AgentTestCase):
    """
    Makes nodes, and removes no member of theirs.

    :ivar nodes: by name: ``n1``, ``n2`` and so on, or ``agent``.
    :ivar scrapes: what Prometheus has stored of them.
    :ivar unscraped: the names of those that are not among its targets.
    """

    def setUp(self) -> None:
        """There are no nodes yet."""
        super().setUp()
        self.nodes = {}
        self.scrapes = Scrapes()
        self.unscraped = set()

    def targets(self):
        """The nodes that Prometheus scrapes, by name."""
        return {n: node for n, node in self.nodes.items() if n not in self.unscraped}

    def prepare(self, *places: Places, **keys):
        """The nodes of one cluster, which were not started."""
        keys = {"requiredClusterSize": len(places), "evictAfter": "1h", **keys}
        self.members = self.cluster(**keys)
        self.nodes = self.members.nodes
        if len(places) == 1:
            return [with_socket(self.members.add("n1", places=places[0]))]
        return [with_socket(node) for node in self.members.prepare_at(*places)]

    def one(self, **keys):
        """A single node on loopback, which was not started."""
        return self.prepare(Places(), **keys)[0]

    def three(self, *places: Places, **keys):
        """Three nodes that serve, by default on loopback. The last is a follower."""
        nodes = self.prepare(*(places or (Places(), Places(), Places())), **keys)
        for node in nodes:
            node.start()
        return self.formed()

    def formed(self):
        """Wait until the three nodes serve, and let ``n1`` lead."""
        self.members.await_voters(*self.nodes)
        first, leader = self.nodes["n1"], self.members.leader()
        if leader is not first:
            leader.ctl("move-leader", first.identity()[1])
        return list(self.nodes.values())

    def machines(self, count: int = 3) -> list[Places]:
        """Places at 10.77.0.1 and so on in a new `network`, with the usual ports."""
        if why := translation_missing():
            raise SkipTest(why)
        self.network = Network()
        self.addCleanup(self.network.close)
        machines = map(self.network.machine, range(1, count + 1))
        return [
            Places(machine=e, client=2379, peer=2380, gossip=7980) for e in machines
        ]

    def beside(self, member, **keys):
        """An agent beside a plain etcd, which was not started."""
        self.nodes["agent"] = with_socket(self.agent(member, **keys))
        return self.nodes["agent"]

    def _end_cluster(self, cluster) -> None:
        if not self._passed:
            for node in cluster.nodes.values():
                print(f"\n{self.id()}\n{Daemon.tell(node)}", flush=True)  # noqa: T201
        cluster.close()
