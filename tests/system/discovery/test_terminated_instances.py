"""Real clusters whose provider says which instances are gone."""

from __future__ import annotations

import json
from pathlib import Path

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import KEY
from tests.harness.snapshots.restores import RestoreTestCase, lose, save, start
from tests.options import long


@long
class GoneTests(RestoreTestCase):
    """With the default timings of gossip and discovery, and no eviction."""

    def setUp(self) -> None:
        """Make a group without instances."""
        super().setUp()
        self.group = self.backed_up(gossip={"keys": [KEY]}, healthCheckInterval=None)
        self.answers = Path(self.mktemp()).absolute()
        self.answers.mkdir()
        self.gone: set[Node] = set()

    def replace(self, old: list[Node], *names: str) -> list[Node]:
        """Terminate instances, and launch others at new addresses."""
        lose(*old)
        self.gone.update(old)
        new = []
        for name in names:
            discovery = {"type": "exec", "command": ["cat", str(self.answers / name)]}
            new.append(self.group.add(name, discovery=discovery))
        for name in self.group.nodes:
            lines = (
                {
                    "address": f"{each.places.machine.host}:{each.places.gossip}",
                    "id": f"i-{each.name}",
                    "state": "gone" if each in self.gone else "running",
                    "self": each.name == name,
                }
                for each in self.group.nodes.values()
            )
            (self.answers / "next").write_text("\n".join(map(json.dumps, lines)))
            (self.answers / "next").replace(self.answers / name)
        start(*new)
        return new

    def test_one_and_then_all(self) -> None:
        """The leader is replaced, and then the whole fleet, with no operator."""
        group = self.group
        nodes = self.replace([], "n1", "n2", "n3")
        group.await_voters("n1", "n2", "n3")
        save(group, nodes[0])
        leader, *left = group.leader_first()
        left += self.replace([leader], "n4")
        group.await_voters(*(each.name for each in left))
        self.assertIn(f"i-{leader.name} is gone", "".join(n.log() for n in left))
        save(group, left[-1])
        self.assert_restored(group, *self.replace(left, "n5", "n6", "n7"))
