"""The shipped Compose file, with its nodes on an application's network too."""

from __future__ import annotations

import json
import shutil

import yaml

from tests.harness.containers.compose import (
    INIT,
    PATIENCE,
    ComposeTestCase,
    containers,
    recipe,
)
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long

SECOND = ("COMPOSE_PROJECT_NAME=second", *(f"E2D_PORT_{n}=300{n}" for n in range(3)))
WITHOUT_FLAG = ["run", "-c", "/etc/e2d/e2d.yaml"]


@long
class NetworkTests(ComposeTestCase):
    """The nodes are on the project's network, and on ``apps``."""

    def attach(self, **settings: object) -> None:
        """Follow the recipe for a second network, with more settings for each node."""
        override = yaml.safe_load(recipe("compose-network"))
        for service in override["services"].values():
            service.update(settings)
        (self.project / "compose.override.yaml").write_text(yaml.safe_dump(override))

    def members(self, service: str = "etcd-1") -> set[int]:
        """The IDs of the cluster's members."""
        listed = self.compose(f"exec {service} e2d etcdctl member list -w json")
        return {member["ID"] for member in json.loads(listed)["members"]}

    def await_status(self, container: str, words: str) -> None:
        """Wait until ``e2d status`` shows these words."""

        def shows() -> bool:
            shown = self.engine.attempt(
                "exec", container, "e2d", "status", "--full"
            ).out
            return words in " ".join(shown.split())

        until(f"{container} says {words}", shows, PATIENCE, poll=2)

    def assert_serves_everywhere(self, scheme: str = "http") -> None:
        """All nodes are healthy, and serve clients at each of their addresses."""
        urls = []
        for name in containers():
            self.engine.wait_healthy(name)
            field = "{{json .NetworkSettings.Networks}}"
            networks = json.loads(self.engine("inspect", "--format", field, name))
            self.assertEqual(len(networks), 2)
            for network in networks.values():
                urls.append(f"{scheme}://{network['IPAddress']}:2379")
                if ipv6 := network["GlobalIPv6Address"]:
                    urls.append(f"{scheme}://[{ipv6}]:2379")
        endpoints = ",".join(urls)
        self.compose(f"exec etcd-0 e2d etcdctl endpoint health --endpoints={endpoints}")

    def test_without_init(self) -> None:
        """A new cluster forms on two networks, and a second project leaves it alone."""
        self.engine("network", "create", "apps")
        self.attach()
        self.choose_trial()
        self.compose("up --detach")
        self.assert_serves_everywhere()
        members = self.members()
        self.second_project(members)
        self.second_project_starts_first(members)
        self.lose_volume(members)

    @step
    def second_project(self, members: set[int]) -> None:
        """Its nodes halt, and do not replace a stopped member of the same name."""
        self.compose("up --detach", *SECOND)
        for name in containers("second"):
            self.await_status(name, "also leads to another running node")
            self.await_status(name, "E2D-H17")
        self.compose("stop etcd-0")
        self.compose("start etcd-0")
        self.assert_serves_everywhere()
        self.assertEqual(self.members(), members)
        self.assertNotIn("for gossip", self.engine.logs("second-etcd-0-1"))

    @step
    def second_project_starts_first(self, members: set[int]) -> None:
        """
        An empty node also halts if the other one starts later, as after a boot.

        It does so once they meet in the ring, which takes a third node: each of the
        two resolves the shared name to itself.
        """
        self.compose("stop")
        self.compose("restart etcd-0", *SECOND)
        until(
            "the empty node gossips",
            lambda: "for gossip" in self.engine.logs("second-etcd-0-1"),
            PATIENCE,
            poll=1,
        )
        self.compose("start etcd-0")
        self.compose("start etcd-1")
        self.await_status("second-etcd-0-1", "also leads to another running node")
        self.compose("start")
        self.assert_serves_everywhere()
        self.assertEqual(self.members(), members)

    @step
    def lose_volume(self, members: set[int]) -> None:
        """The halted nodes do not keep a real replacement from joining."""
        self.compose("rm --stop --force etcd-2")
        self.engine("volume", "rm", "e2d_etcd-2")
        self.compose("up --detach")
        self.assert_serves_everywhere()
        self.assertEqual(len(self.members() & members), 2)

    def test_other_names(self) -> None:
        """With the recipe's names, two clusters share a network."""
        self.engine("network", "create", "apps")
        self.attach()
        self.choose_trial()
        self.compose("up --detach")
        self.assert_serves_everywhere()
        first = self.members()
        self.project = shutil.copytree(self.project, self.project.with_name("second"))
        self.shell(recipe("compose-names"))
        self.compose("up --detach")
        for number in range(3):
            self.engine.wait_healthy(f"billing-billing-{number}-1")
        self.assertEqual(first & self.members("billing-1"), set())
        self.engine.wait_healthy("e2d-etcd-0-1")

    def test_running_with_init(self) -> None:
        """A cluster with TLS gets the flag and a network with IPv6, and goes on."""
        self.engine("network", "create", "--ipv6", "--subnet=fd00:a::/64", "apps")
        self.compose(INIT)
        self.attach(command=WITHOUT_FLAG, networks=["default"])
        self.compose("up --detach --wait")
        self.compose("exec etcd-0 e2d etcdctl put kept yes")
        members = self.members()

        self.engine("network", "connect", "--alias=etcd-0", "apps", "e2d-etcd-0-1")
        self.await_status("e2d-etcd-0-1", "set `listen: all`")

        self.attach()
        for _ in range(3):  # a node may choose another network at each start
            self.compose("down")
            self.compose("up --detach")
            self.assert_serves_everywhere("https")
        self.assertEqual(self.members(), members)
        self.assertIn("yes", self.compose("exec etcd-2 e2d etcdctl get kept"))
        self.assertNotIn("listen", self.compose("exec etcd-0 e2d status --full"))
