"""Tests of `e2d.gossip.rejoin.seeds`: when seeds count as reached."""

from __future__ import annotations

from attrs import evolve

from e2d.gossip.rejoin.resolver import ResolvedName, UnresolvedName
from e2d.gossip.rejoin.scheduler import RejoinScheduler, RejoinSettings
from e2d.gossip.rejoin.seeds import NamedAddress, SeedChange
from e2d.model import Address, GossipState
from tests.gossip.rejoin.scheduled import (
    N2,
    N3,
    NAMED,
    OWN,
    REFUSED,
    NoJitter,
    SchedulerTestCase,
    known,
)

OWN_LONG = Address("fd00::1", 7980)
N2_LONG = Address("fd00::2", 7980)
N3_LONG = Address("fd00::3", 7980)
HOSTS_FILE = Address("127.0.1.1", 7980)


def part(address: Address) -> NamedAddress:
    """How one of several addresses of the name is shown."""
    return NamedAddress(address.host, address.port, NAMED.host)


class NamedTestCase(SchedulerTestCase):
    """Given one seed, which is a name."""

    def look_up(self, *addresses: Address, now: float = 0.0) -> tuple[Address, ...]:
        """Give the name these addresses; returns those that are contacted."""
        return self.scheduler.plan_round(
            now, known(seeds=(ResolvedName(NAMED, addresses),))
        ).addresses

    def refuse(self, *addresses: Address) -> None:
        """No peer answers at these addresses."""
        for address in addresses:
            self.scheduler.exchange_failed(address, REFUSED)

    def answer(self, *addresses: Address) -> None:
        """A peer answers at these addresses."""
        for address in addresses:
            self.scheduler.exchange_succeeded(address, 1.0)

    @property
    def unheard(self) -> tuple[Address, ...]:
        """The unreached seeds."""
        return self.scheduler.seeds.unreached([NAMED])


class AllOfANameTests(NamedTestCase):
    """See Note [Names with several addresses]."""

    def test_each(self) -> None:
        """A name is reached when all of its addresses are."""
        self.look_up(N2, N3)
        self.assertEqual((part(N2), part(N3)), self.unheard)
        self.answer(N2)
        self.assertEqual((part(N3),), self.unheard)
        self.answer(N3)
        self.assertEqual((), self.unheard)

    def test_itself_among_them(self) -> None:
        """If one address is this node's, the others still have to be reached."""
        self.assertEqual((N2, N3), self.look_up(OWN, N2, N3))
        self.refuse(N2, N3)
        self.assertEqual((part(N2), part(N3)), self.unheard)

    def test_itself_alone(self) -> None:
        """A name of this node alone counts as reached."""
        self.assertEqual((), self.look_up(OWN))
        self.assertEqual((), self.unheard)

    def test_half_of_them(self) -> None:
        """Of six machines three do not answer, and these are shown."""
        six = tuple(Address(f"10.0.0.{number}", 7980) for number in range(1, 7))
        self.look_up(*six)
        self.answer(*six[1:3])
        self.refuse(*six[3:])
        self.assertEqual(tuple(map(part, six[3:])), self.unheard)

    def test_unmet(self) -> None:
        """Each unreached address is shown with the name."""
        self.look_up(N2, N3)
        self.refuse(N3)
        self.assertEqual((part(N3),), self.scheduler.unreached_addresses())
        self.assertEqual("n.example:7980 (10.0.0.3:7980)", str(part(N3)))
        self.assertEqual(
            (SeedChange(part(N3), REFUSED),), self.scheduler.seeds.changes()
        )
        self.answer(N3)
        self.assertEqual((SeedChange(part(N3), None),), self.scheduler.seeds.changes())

    def test_one_address(self) -> None:
        """
        A name with one address is shown as written, and the reason has the address.
        """
        self.look_up(N2)
        self.refuse(N2)
        self.assertEqual((NAMED,), self.unheard)
        self.assertEqual((NAMED,), self.scheduler.unreached_addresses())
        expected = SeedChange(NAMED, "10.0.0.2:7980: refused the connection")
        self.assertEqual((expected,), self.scheduler.seeds.changes())

    def test_one_more_address(self) -> None:
        """A new address of the name has to be reached, too."""
        self.look_up(N2)
        self.answer(N2)
        self.look_up(N2, N3, now=30.0)
        self.assertEqual((part(N3),), self.unheard)

    def test_lost_name(self) -> None:
        """A name that cannot be looked up any more is unreached."""
        self.look_up(N2)
        self.answer(N2)
        self.scheduler.plan_round(
            30.0, known(seeds=(UnresolvedName(NAMED, "has no address"),))
        )
        self.assertEqual((NAMED,), self.unheard)


class BothFamiliesTests(NamedTestCase):
    """See Note [IPv4 and IPv6]."""

    def test_one_answers(self) -> None:
        """At the other it is not waited for, once that was asked."""
        self.look_up(N2, N2_LONG)
        self.answer(N2)
        self.assertEqual((part(N2_LONG),), self.unheard)
        self.refuse(N2_LONG)
        self.assertEqual((), self.unheard)
        self.assertEqual((), self.scheduler.unreached_addresses())
        self.assertEqual((), self.scheduler.seeds.changes())

    def test_the_longer_one_answers(self) -> None:
        """Whichever of them that is."""
        self.look_up(N2, N2_LONG)
        self.refuse(N2)
        self.assertEqual((), self.scheduler.seeds.changes())
        self.answer(N2_LONG)
        self.assertEqual((), self.unheard)

    def test_none_answers(self) -> None:
        """If no address answers, both are shown."""
        self.look_up(N2, N2_LONG)
        self.refuse(N2, N2_LONG)
        self.assertEqual((part(N2), part(N2_LONG)), self.unheard)
        self.assertEqual(2, len(self.scheduler.seeds.changes()))

    def test_own_name(self) -> None:
        """This node does not wait for itself at the address where it is not."""
        self.assertEqual((OWN_LONG,), self.look_up(OWN, OWN_LONG))
        self.refuse(OWN_LONG)
        self.assertEqual((), self.unheard)

    def test_several_machines(self) -> None:
        """Each of those machines counts once."""
        self.look_up(OWN, N2, N3, OWN_LONG, N2_LONG, N3_LONG)
        self.refuse(OWN_LONG, N2_LONG, N3_LONG)
        self.answer(N2)
        self.assertIn(part(N3), self.unheard)
        self.answer(N3)
        self.assertEqual((), self.unheard)

    def test_more_of_the_other(self) -> None:
        """Fewer reached addresses do not make up for more unreached ones."""
        self.look_up(OWN, N2_LONG, N3_LONG)
        self.refuse(N2_LONG, N3_LONG)
        self.assertEqual((part(N2_LONG), part(N3_LONG)), self.unheard)

    def test_somebody_gossips_there(self) -> None:
        """An address where the ring knows a peer has to be reached in any case."""
        seeds = (ResolvedName(NAMED, (N2, N2_LONG)),)
        self.look_up(N2, N2_LONG)
        self.answer(N2)
        self.refuse(N2_LONG)
        self.assertEqual((), self.unheard)
        for rank in (GossipState.DEAD, GossipState.ALIVE):
            self.scheduler.members_changed(
                [(OWN, GossipState.ALIVE), (N2_LONG, rank)], 2.0
            )
            self.refuse(N2_LONG)
            self.assertEqual((part(N2_LONG),), self.unheard)
        self.scheduler.plan_round(30.0, known(seeds=seeds, remembered=(N2_LONG,)))
        self.answer(N2)
        self.refuse(N2_LONG)
        self.assertEqual((part(N2_LONG),), self.unheard)


class ThisMachineTests(NamedTestCase):
    """See Note [Addresses of this machine]."""

    def test_hosts_file(self) -> None:
        """Debian's 127.0.1.1 for a machine's own name is this node, and not asked."""
        self.assertEqual((), self.look_up(HOSTS_FILE))
        self.assertEqual((), self.unheard)

    def test_beside_others(self) -> None:
        """The other addresses of the name still have to be reached."""
        self.assertEqual((N2,), self.look_up(HOSTS_FILE, N2))
        self.assertEqual((part(N2),), self.unheard)

    def test_another_port(self) -> None:
        """At another port another node may be."""
        other = Address("127.0.1.1", 7981)
        self.assertEqual((other,), self.look_up(other))
        self.assertEqual((NAMED,), self.unheard)

    def interfaces(self, *addresses: Address) -> None:
        """The name and this machine have these addresses, and no peer answers there."""
        where = known(seeds=(ResolvedName(NAMED, addresses),))
        hosts = tuple(address.host for address in addresses)
        self.scheduler.plan_round(0.0, evolve(where, interfaces=hosts))
        self.refuse(*addresses)

    def test_all_interfaces(self) -> None:
        """Some systems give a machine's name all of its addresses."""
        self.interfaces(OWN, N2, N3, OWN_LONG)
        self.assertEqual((), self.unheard)
        self.assertEqual((), self.scheduler.seeds.changes())
        self.interfaces(HOSTS_FILE, N2)
        self.assertEqual((), self.unheard)

    def test_another_on_this_machine(self) -> None:
        """
        An address of this machine has to be reached if the ring knows a peer there.
        """
        self.interfaces(OWN, N2)
        self.assertEqual((), self.unheard)
        self.scheduler.members_changed(
            [(OWN, GossipState.ALIVE), (N2, GossipState.DEAD)], 2.0
        )
        self.assertEqual((part(N2),), self.unheard)

    def test_shared_address(self) -> None:
        """An address that may move to other machines does not count as reached."""
        self.interfaces(N2)
        self.assertEqual((NAMED,), self.unheard)

    def test_all_on_one_machine(self) -> None:
        """If this node gossips on a loopback address, others do so, too."""
        own = Address("127.0.0.1", 7980)
        self.scheduler = RejoinScheduler(RejoinSettings(), own, NoJitter())
        self.assertEqual((HOSTS_FILE,), self.look_up(own, HOSTS_FILE))
        self.assertEqual((part(HOSTS_FILE),), self.unheard)
