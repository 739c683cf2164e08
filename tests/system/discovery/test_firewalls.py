"""A cluster whose firewall drops gossip's UDP."""

from tests.harness.machines.case import NetworkTestCase
from tests.harness.machines.network import translation_missing
from tests.harness.nodes.clusters import KEY
from tests.harness.watching import until
from tests.options import scaled

NO_UDP = "meta l4proto udp drop"


def warns(node, address=""):
    """Whether a node's status blames UDP, for an address if one is given."""
    warnings = node.status()["warnings"]
    return any("E2D-W74" in warning and address in warning for warning in warnings)


class FirewallTests(NetworkTestCase):
    """Each node is on a machine of its own."""

    skip = translation_missing()

    def test_no_udp(self) -> None:
        """The status names UDP and the port, and a suspected node stays alive."""
        machines = [self.network.machine(number) for number in (1, 2, 3)]
        self.network.firewall(machines[0], input=NO_UDP)
        self.network.firewall(machines[1], output=NO_UDP)
        _, nodes = self.found(*machines, gossip={"profile": "lan", "keys": [KEY]})
        until("all warn", lambda: all(map(warns, nodes)), scaled(60))
        address = nodes[2].ring()["n1"]["address"]
        # The probes of each peer are counted apart, so n2 may be named before n1.
        until("n3 names n1", lambda: warns(nodes[2], address), scaled(60))
        self.assertRegex(nodes[2].e2d("status").out, f"(?s){address}.*UDP.*E2D-W74")

        def logged(words):
            return sum(node.log().count(words) for node in nodes)

        # Each round resets only one connection, however slow this test is.
        port = address.rpartition(":")[2]
        rule = f"tcp dport {port} tcp flags syn limit rate 1/hour burst 1 packets"
        before = logged("answers gossip again")

        def refuted():
            reset = f"{NO_UDP}; {rule} reject with tcp reset"
            self.network.firewall(machines[0], input=reset)
            return logged("answers gossip again") > before

        until("a suspicion is refuted", refuted, scaled(90), 3.3)
        for machine in machines:
            self.network.firewall(machine)
        until("none warns", lambda: not any(map(warns, nodes)))
        self.assertEqual(logged("declared dead"), 0)
