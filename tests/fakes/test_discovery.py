"""The fake of discovery keeps the contract."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import TestCase

from e2d.discovery.testing import FIRST, DiscoveryContract
from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Address, Instance
from simulation.discovery import MemoryDiscovery


class MemoryDiscoveryTests(DiscoveryContract, TestCase):
    """`MemoryDiscovery` keeps the contract."""

    def make(self, found: Sequence[Address]) -> IDiscovery:
        """One that finds these."""
        return MemoryDiscovery(found)

    def change(self, discovery: IDiscovery, found: Sequence[Address]) -> None:
        """It finds these."""
        assert isinstance(discovery, MemoryDiscovery)
        discovery.answer = found

    def spoil(self, discovery: IDiscovery) -> None:
        """It fails."""
        assert isinstance(discovery, MemoryDiscovery)
        discovery.answer = DiscoveryFailed("no answer")

    def test_hangs(self) -> None:
        """It can be made to answer only when told to."""
        discovery = MemoryDiscovery([FIRST], hanging=True)
        looking = Deferred.fromCoroutine(discovery.discover())
        self.assertNoResult(looking)
        discovery.resume()
        self.assertEqual([Instance(FIRST)], self.successResultOf(looking))

    def test_cut_off(self) -> None:
        """A caller may give up while it waits."""
        discovery = MemoryDiscovery([FIRST], hanging=True)
        looking = Deferred.fromCoroutine(discovery.discover())
        looking.cancel()
        self.failureResultOf(looking, CancelledError)
        self.assertEqual(1, discovery.cut_off)
