"""
Clusters of whole daemons: formed, hurt, repaired, and looked at from outside.

Every wait is bounded, and polls what the nodes say of themselves. What was written is
remembered, so that a test can ask at its end whether a node still has all of it.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from tests.harness.clients.load import Writers
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import newest
from tests.harness.nodes.cluster_node import Node, Places, Tls
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.watching import until
from tests.options import scaled

__all__ = ["FORMING", "POLL", "RESEATING", "Cluster", "ClusterTestCase"]


KEY = "AAECAwQFBgcICQoLDA0ODw=="

FORMING = scaled(120)
"""Seconds: the longest that nodes may take to found a cluster, or to join one."""

REMOVAL = scaled(150)
"""Seconds: the longest until a dead member is removed, ``evictAfter`` included."""

RESEATING = REMOVAL + FORMING
"""Seconds: the longest until another member has the seat of one that was lost."""

POLL = 0.2
"""Seconds between two looks: nodes that are asked more often are slower for it."""

_FALSE_ALARM = re.compile(
    r"\[(warn|error)\] \S+ E2D-(H|W\d+:)|\(orphan:|etcdctl member promote|Traceback"
)
"""A warning "after" some time is left out: a busy machine can make it true."""


class Cluster:
    """
    Nodes that belong together.

    :param line: the etcd that all of them run.
    :param keys: of everybody's configuration.
    :ivar options: what etcdctl needs to be let in, for nodes that are added.
    :ivar variables: of the environment of those nodes.
    :ivar nodes: by name, those that were given up too.
    :ivar written: what was written, and has to be there for ever.
    """

    def __init__(
        self,
        line: EtcdLine,
        tls: Tls | None = None,
        **keys: Any,  # noqa: ANN401 - YAML
    ) -> None:
        self.line = line
        self.options = tls.options() if tls is not None else ()
        self.keys: dict[str, Any] = {
            "healthCheckInterval": "1s",
            "evictAfter": "5s",
            "requiredClusterSize": 3,
            "gossip": {"profile": "local", "keys": [KEY]},
            **(tls.keys() if tls is not None else {}),
            **keys,
        }
        self.variables: dict[str, str] = {}
        self.program = Node.program
        self.nodes: dict[str, Node] = {}
        self.written: dict[str, str] = {}

    def __getitem__(self, name: str) -> Node:
        return self.nodes[name]

    # -- nodes ------------------------------------------------------------------------

    def add(
        self,
        name: str,
        *seeds: Places,
        places: Places | None = None,
        **keys: Any,  # noqa: ANN401 - YAML
    ) -> Node:
        """
        A node that was not started.

        :param seeds: whom it knows; without any, those that run.
        :param places: where it is, if not at places of its own.
        """
        assert name not in self.nodes
        known = seeds or [each.places for each in self.running()]
        node = Node(
            self.line,
            name,
            places or Places(),
            **{"discovery": _discovery(known), **self.keys, **keys},
        )
        node.options, node.variables = self.options, self.variables
        node.program = self.program
        self.nodes[name] = node
        return node

    def prepare(self, count: int) -> list[Node]:
        """As many as ``n1``, ``n2``...: each knows the next, none was started."""
        return self.prepare_at(*(Places() for _ in range(count)))

    def prepare_at(self, *places: Places) -> list[Node]:
        """The same, at these places."""
        following = [*places[1:], places[0]]
        return [
            self.add(f"n{number}", seed, places=own)
            for number, (own, seed) in enumerate(
                zip(places, following, strict=True), start=1
            )
        ]

    def found(self, count: int = 3) -> list[Node]:
        """As many, which have founded a cluster."""
        return self.found_at(*(Places() for _ in range(count)))

    def found_at(self, *places: Places) -> list[Node]:
        """The same, at these places."""
        nodes = self.prepare_at(*places)
        for each in nodes:
            each.start()
        self.await_voters(*self.nodes)
        assert len({each.identity()[0] for each in nodes}) == 1, "it is one cluster"
        return nodes

    def running(self) -> list[Node]:
        """Those whose e2d runs."""
        return [each for each in self.nodes.values() if each.alive]

    def leader(self) -> Node:
        """The node whose member leads, as soon as it is known."""

        def leading() -> Node | None:
            for node in self.running():
                member = (node.view() or _NOTHING)["cluster"]["member"]
                if member is not None and member["leader"] == member["member_id"]:
                    return node
            return None

        return until("somebody leads", leading, FORMING, POLL)

    def leader_first(self) -> list[Node]:
        """Those that run: the leader, and its followers."""
        leader = self.leader()
        return [leader, *(each for each in self.running() if each is not leader)]

    def followers(self) -> list[Node]:
        """Those that run and do not lead."""
        return self.leader_first()[1:]

    def replace(self, lost: Node, name: str, places: Places | None = None) -> Node:
        """
        Let a node die for ever, and another one take its seat.

        :return: the other one, which has everything that was written.
        """
        lost.crash()
        self.await_removal(lost.name)
        stayed = [each.name for each in self.running()]
        added = self.add(name, places=places)
        added.start()
        self.await_voters(*stayed, name)
        self.check(added)
        return added

    def close(self) -> None:
        """End whatever runs, and leave nothing on disk."""
        for each in self.nodes.values():
            each.close()

    # -- waiting -------------------------------------------------------------------

    def await_voters(
        self, *names: str, on: Iterable[Node] | None = None, seconds: float = FORMING
    ) -> None:
        """
        Until the members are these, all of them voters that were started.

        :param on: who has to list and serve them: if not given, these.
        """
        wanted = sorted(names)
        for node in [self[each] for each in names] if on is None else on:
            until(
                f"{node.name} is ready among {wanted}",
                lambda node=node: _voters(node) == wanted and node.ready(),  # type: ignore[misc]
                seconds,
                POLL,
            )

    def await_removal(
        self, name: str, on: Iterable[Node] | None = None, seconds: float = REMOVAL
    ) -> None:
        """
        Until no member has this name.

        :param on: whose lists are looked at: if not given, those of all that run.
        """
        for node in self.running() if on is None else on:
            until(
                f"{node.name} lists {name} no longer",
                lambda node=node: name not in _names(node, name),  # type: ignore[misc]
                seconds,
                POLL,
            )

    def await_looks(self, count: int, *nodes: Node) -> None:
        """Until each has looked so often again: every five seconds if all is well."""
        before = [until(f"{each.name} tells", each.turns) for each in nodes]
        for node, turns in zip(nodes, before, strict=True):
            until(
                f"{node.name} has looked {count} times",
                lambda node=node, turns=turns: (node.turns() or 0) >= turns + count,  # type: ignore[misc]
                scaled(60 + count * 10),
                POLL,
            )

    def check_logs(self, *expected: str) -> None:
        """Nothing has gone wrong, and so no log has an alarm but for these codes."""
        found = [
            f"{name}: {line}"
            for name, node in self.nodes.items()
            for line in node.log().splitlines()
            if _FALSE_ALARM.search(line) and not any(c in line for c in expected)
        ]
        assert not found, "\n".join(found)

    # -- data ----------------------------------------------------------------------

    def write(self, node: Node, count: int = 5) -> None:
        """Write so many new keys through a node."""
        for _ in range(count):
            key, value = f"scene/{len(self.written):04}", f"value {len(self.written)}"
            node.ctl("put", key, value)
            self.written[key] = value

    def check(self, *nodes: Node) -> None:
        """Each of them has everything that was written."""
        assert self.written, "nothing was written"
        for node in nodes:
            found = node.all("scene/")
            lost = {k: v for k, v in self.written.items() if found.get(k) != v}
            assert lost == {}, (node.name, len(found), lost)

    @contextlib.contextmanager
    def writing(self, node: Node) -> Iterator[Writers]:
        """Write through a node meanwhile; all that got an answer has to stay."""
        writers = Writers(node.client, "scene/load", count=2, pause=0.02)
        with writers.writing():
            yield writers
        assert writers.count(), "nothing was written"
        self.written.update(writers.acknowledged)


_NOTHING: dict[str, Any] = {"cluster": {"member": None}}


def _discovery(seeds: Iterable[Places]) -> dict[str, Any]:
    return {"initialPeers": [f"{each.machine.host}:{each.gossip}" for each in seeds]}


def _voters(node: Node) -> list[str] | None:
    """Names of the voters; None if there is anybody else, or no list."""
    members = node.members()
    if members is None or not all(
        each["role"] == "voter" and each["started"] for each in members
    ):
        return None
    return sorted(each["name"] for each in members)


def _names(node: Node, missing: str) -> list[str]:
    """Names of all members; one that is missing if there is no list."""
    members = node.members()
    return [missing] if members is None else [each["name"] for each in members]


class ClusterTestCase(DaemonTestCase):
    """
    Makes clusters, and leaves nothing of them.

    A test that fails prints what each node says and what it wrote.
    """

    def cluster(
        self,
        line: EtcdLine | None = None,
        tls: Tls | None = None,
        **keys: Any,  # noqa: ANN401 - YAML
    ) -> Cluster:
        """
        One without nodes.

        :param line: of etcd: if not given, the newest at hand.
        """
        cluster = Cluster(line or newest(), tls, **keys)
        self.addCleanup(self._end_cluster, cluster)
        return cluster

    def tls(self) -> Tls:
        """Certificates that go away with the test."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        return Tls.make(directory)

    def _end_cluster(self, cluster: Cluster) -> None:
        if not self._passed:
            for each in cluster.nodes.values():
                print(f"\n{self.id()}\n{each.tell()}", flush=True)  # noqa: T201
        cluster.close()
