"""Clusters whose nodes know each other only from AWS."""

from __future__ import annotations

from pathlib import Path

from tests.harness.clouds.aws import IMAGE, TAGS, Cloud, now
from tests.harness.machines.case import NetworkTestCase
from tests.harness.machines.network import namespaces_missing
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import KEY, Cluster
from tests.harness.watching import until
from tests.options import long, scaled


class CloudTests(NetworkTestCase):
    """Each instance is a machine with a metadata service; the API has another."""

    skip = namespaces_missing()

    def setUp(self) -> None:
        """Start the API."""
        super().setUp()
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        self.api = self.network.machine(99)
        self.cloud = Cloud(directory, self.api)
        self.addCleanup(self.cloud.close)

    def boot(self, cluster: Cluster, number: int, instance_id: str) -> Node:
        """Start the node of an instance."""
        machine = self.network.machine(number)
        node = cluster.add(f"n{number}", places=Places(machine=machine, gossip=7980))
        node.variables = self.cloud.variables(instance_id, machine)
        node.start()
        return node

    def live(self, **discovery: object) -> None:
        """Form, replace an instance long before ``evictAfter``, and lose the API."""
        cluster = self.cluster(
            discovery=discovery, evictAfter="1h", gossip={"keys": [KEY]}
        )
        del cluster.keys["healthCheckInterval"]
        ids = dict(enumerate(self.cloud.group(3), start=1))
        for number, each in ids.items():
            self.cloud.move(each, f"10.77.0.{number}")
        one, two, three = (self.boot(cluster, *each) for each in ids.items())
        cluster.await_voters("n1", "n2", "n3")
        cluster.write(one)

        began = now()
        self.network.cut(three.places.machine)
        three.crash()
        four = self.boot(cluster, 4, self.cloud.replace(ids[3], "10.77.0.4"))
        cluster.await_voters("n1", "n2", "n4")
        print(f"replaced in {(now() - began).total_seconds():.1f} s")  # noqa: T201

        self.network.cut(self.api)
        identity = two.identity()
        two.crash()
        two.start()
        for node in (one, two, four):
            until(
                "it misses the API",
                lambda n=node: "not look up" in n.log(),
                scaled(120),
            )
        cluster.await_voters("n1", "n2", "n4")
        cluster.write(two)
        cluster.check(one, two, four)
        self.assertEqual(two.identity(), identity)

    @long
    def test_group(self) -> None:
        """The type is all that is configured."""
        self.live(type="aws/autoscaling-group")

    @long
    def test_tags(self) -> None:
        """Two tags are configured."""
        self.live(type="aws/tags", matches=TAGS)

    @long
    def test_scaled_to_zero(self) -> None:
        """New instances restore the cluster after EC2 has forgotten the old ones."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        cluster = self.cluster(
            discovery={"type": "aws/autoscaling-group"},
            gossip={"keys": [KEY]},
            snapshot={"file": f"file://{store}/"},
        )
        ids = self.cloud.group(3)
        old = self.boot_group(cluster, 1)
        until(
            "there is a change log",
            lambda: any(
                '"logged"' in head.read_text() for head in store.rglob("head.json")
            ),
            scaled(120),
        )
        cluster.write(old[0])
        for node in old:
            node.stop()
        self.cloud.groups.set_desired_capacity("orders", 0)
        for instance_id in ids:
            self.cloud.forget(instance_id)
        self.cloud.groups.set_desired_capacity("orders", 3)
        new = self.boot_group(cluster, 4)
        cluster.check(*new)
        self.assertNotIn("E2D-H23", "".join(node.log() for node in new))

    @long
    def test_two_terminated(self) -> None:
        """The survivor restores the cluster, and no node calls an operator."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        cluster = self.cluster(
            discovery={"type": "aws/autoscaling-group"},
            gossip={"keys": [KEY]},
            snapshot={"file": f"file://{store}/"},
            recovery={"mode": "survivor"},
        )
        del cluster.keys["healthCheckInterval"]
        self.cloud.group(3)
        survivor, *lost = self.boot_group(cluster, 1)
        until(
            "there is a change log",
            lambda: any(
                '"logged"' in head.read_text() for head in store.rglob("head.json")
            ),
            scaled(120),
        )
        cluster.write(survivor)
        for node in lost:
            self.network.cut(node.places.machine)
        for node in lost:
            node.crash()
        ids = {
            number: self.cloud.replace(instance_id, f"10.77.0.{number}")
            for number, instance_id in enumerate(list(self.cloud.members())[1:], 4)
        }
        nodes = [survivor, *(self.boot(cluster, *pair) for pair in ids.items())]
        until("it serves", nodes[1].ready, scaled(120))
        cluster.await_voters("n1", "n4", "n5")
        cluster.check(*nodes)
        self.assertNotIn("E2D-H", "".join(node.log() for node in nodes))

    def boot_group(self, cluster: Cluster, first: int) -> list[Node]:
        """Start the nodes of all instances, and wait until they vote."""
        ids = dict(enumerate(self.cloud.members(), start=first))
        for number, instance_id in ids.items():
            self.cloud.move(instance_id, f"10.77.0.{number}")
        nodes = [self.boot(cluster, number, ids[number]) for number in ids]
        cluster.await_voters(*(node.name for node in nodes))
        return nodes

    @long
    def test_endpoints(self) -> None:
        """``e2d endpoints`` finds the member from an instance that runs no daemon."""
        cluster = self.cluster(
            discovery={"type": "aws/tags", "matches": TAGS}, requiredClusterSize=1
        )
        [first] = self.cloud.group(1)
        self.cloud.move(first, "10.77.0.1")
        node = self.boot(cluster, 1, first)
        cluster.await_voters("n1")
        [outsider] = self.cloud.client("ec2").run_instances(
            ImageId=IMAGE, MinCount=1, MaxCount=1
        )["Instances"]
        machine = self.network.machine(2)
        client = cluster.add("c", places=Places(machine=machine, client=node.client))
        client.variables = self.cloud.variables(outsider["InstanceId"], machine)
        done = client.e2d("endpoints")
        self.assertEqual((done.out, done.err), (f"http://{node.endpoint}\n", ""))
        self.assertFalse(client.data.exists())

    @long
    def test_no_address_yet(self) -> None:
        """Three nodes found nothing while a fourth instance can't be asked."""
        cluster = self.cluster(
            discovery={"type": "aws/autoscaling-group", "interval": "1s"}
        )
        late, *ids = self.cloud.group(4)
        self.cloud.move(late, None)
        for number, each in enumerate(ids, start=1):
            self.cloud.move(each, f"10.77.0.{number}")
        nodes = [self.boot(cluster, *each) for each in enumerate(ids, start=1)]
        for node in nodes:
            until("it waits", lambda n=node: f"{late} has no address" in str(n.view()))
        cluster.await_looks(3, *nodes)
        self.assertEqual([each.members() for each in nodes], [None] * 3)
        self.cloud.groups.terminate_instance(late, True)
        cluster.await_voters("n1", "n2", "n3")
