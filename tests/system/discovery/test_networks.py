"""Clusters on networks that are more complicated than loopback."""

from __future__ import annotations

from pathlib import Path

from tests.harness.machines.case import NetworkTestCase
from tests.harness.machines.network import (
    namespaces_missing,
    translation_missing,
)
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import KEY, POLL, RESEATING
from tests.harness.snapshots.restores import await_code, command, set_aside
from tests.harness.watching import until
from tests.options import long


class MachineTests(NetworkTestCase):
    """Each node is on a machine of its own."""

    skip = namespaces_missing()

    @long
    def test_cut_off(self) -> None:
        """A node that loses its network notices that, and rejoins afterwards."""
        machines = map(self.network.machine, (1, 2, 3))
        cluster, (one, two, three) = self.found(*machines, evictAfter="1h")
        network, machine = self.network, one.places.machine
        for cut, heal in ((network.cut, network.heal), (network.unplug, network.plug)):
            cut(machine)
            until("it misses n2", lambda: one.misses("n2"))
            until("it misses n3", lambda: one.misses("n3"))
            until("it is not ready", lambda: not one.ready())
            cluster.write(two)
            heal(machine)
            cluster.await_voters("n1", "n2", "n3")
            for each in (two, three):
                until("they meet", lambda e=each: not one.misses(e.name))  # type: ignore[misc]
            cluster.check(one)

    @long
    def test_removed_while_cut_off(self) -> None:
        """It knows that the others serve, and rejoins after all were replaced."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        cluster, (one, two, three) = self.found(
            *map(self.network.machine, (1, 2, 3)),
            snapshot={"file": f"file://{store}/", "interval": "2s"},
        )
        cluster.write(one)
        self.network.cut(one.places.machine)
        await_code(one, "E2D-W05", "the cluster still serves")
        refused = command(one, "recover", "--now", "--yes", code=1)
        self.assertIn("the cluster still serves", refused.err)
        voters = [one, two, three]
        for number in (4, 5, 6):
            lost = voters.pop(0)
            if lost is not one:
                lost.crash()
            places = Places(machine=self.network.machine(number))
            seeds = (one.places, voters[-1].places)
            # A joined node goes on trying the seed that it does not reach.
            voters.append(cluster.add(f"n{number}", *seeds, places=places))
            voters[-1].start()
            cluster.await_voters(*(each.name for each in voters), seconds=RESEATING)
        self.assertEqual(set_aside(one), [])
        self.network.heal(one.places.machine)
        until("its data is set aside", lambda: set_aside(one), RESEATING, POLL)
        voters[0].crash()
        cluster.await_voters("n1", "n5", "n6", seconds=RESEATING)
        cluster.check(one)

    @long
    def test_replacement(self) -> None:
        """A new machine replaces a lost one; all have a second address."""
        machines = map(self.network.machine_of_two, (1, 2, 3))
        cluster, nodes = self.found(*machines)
        cluster.write(nodes[0])
        fourth = Places(machine=self.network.machine_of_two(4))
        cluster.replace(nodes[2], "n4", places=fourth)


class TranslatedTests(NetworkTestCase):
    """Each node is behind a router with address translation."""

    skip = translation_missing()

    def test_founding(self) -> None:
        """Messages with translated source addresses are accepted."""
        machines = map(self.network.translated, (1, 2, 3))
        # The profile "local" gives a busy node only one second to confirm a message.
        _cluster, nodes = self.found(
            *machines, gossip={"profile": "lan", "keys": [KEY]}
        )
        changed = nodes[0].e2d("gossip", "keys", "rotate", "--generate")
        self.assertEqual(changed.code, 0, changed)
