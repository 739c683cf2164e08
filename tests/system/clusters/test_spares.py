"""Spare nodes that are kept up to date as learners."""

from __future__ import annotations

from twisted.trial.unittest import SkipTest

from tests.harness.etcd.lines import newest, number
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.watching import until

_FIRST_WITH_MORE = (3, 6)


class SparesTests(ClusterTestCase):
    """Several spare nodes."""

    def test_two(self) -> None:
        """Two learners are kept, and every member lists both."""
        line = newest()
        if number(line) < _FIRST_WITH_MORE:
            raise SkipTest(f"etcd {line.name} takes one learner")
        cluster = self.cluster(line, membership={"spares": 2})
        voters = cluster.found()
        cluster.write(voters[0])
        spares = [cluster.add(name) for name in ("n4", "n5")]
        for each in spares:
            each.start()
        wanted = {each.name: "voter" for each in voters} | {
            "n4": "learner",
            "n5": "learner",
        }

        def roles(node: Node) -> dict[str, str]:
            return {each["name"]: each["role"] for each in node.members() or ()}

        for node in voters:
            until(
                f"{node.name} lists two learners",
                lambda node=node: roles(node) == wanted,  # type: ignore[misc]
                FORMING,
                POLL,
            )
        cluster.check(*voters)
        cluster.check_logs()
