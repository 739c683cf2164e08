"""
The tests that every provider passes. They are installed, for those of other packages.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from twisted.trial.unittest import TestCase
from zope.interface.verify import verifyObject

from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Address, InstanceState

__all__ = ["FIRST", "SECOND", "DiscoveryContract"]

if TYPE_CHECKING:
    _TestCase = TestCase
else:
    # Otherwise trial would run it wherever its name is imported.
    _TestCase = object

FIRST = Address("10.0.0.11", 7980)
SECOND = Address("10.0.0.12", 7980)


class DiscoveryContract(_TestCase):
    """Mix it into a ``TestCase`` of trial, and write the first three methods."""

    def make(self, found: Sequence[Address]) -> IDiscovery:
        """Make a provider whose source has machines at these addresses."""
        raise NotImplementedError

    def change(self, discovery: IDiscovery, found: Sequence[Address]) -> None:
        """Let its source work, and list only these. The others go on running."""
        raise NotImplementedError

    def spoil(self, discovery: IDiscovery) -> None:
        """Let its source fail from now on."""
        raise NotImplementedError

    async def found(self, discovery: IDiscovery) -> set[Address | None]:
        """The addresses of the machines that run now."""
        answer = await discovery.discover()
        return {each.address for each in answer if each.state is InstanceState.RUNNING}

    async def test_interface(self) -> None:
        """It provides `IDiscovery`, with a label of one line that stays the same."""
        discovery = self.make([FIRST])
        label = discovery.label
        await discovery.discover()
        self.assertTrue(verifyObject(IDiscovery, discovery))
        self.assertEqual([label], discovery.label.splitlines())

    async def test_finds(self) -> None:
        """It looks again each time."""
        discovery = self.make([FIRST, SECOND])
        self.assertEqual({FIRST, SECOND}, await self.found(discovery))
        self.change(discovery, [FIRST])
        self.assertEqual({FIRST}, await self.found(discovery))

    async def test_not_listed_is_not_gone(self) -> None:
        """A machine that has only left the list may still serve."""
        discovery = self.make([FIRST, SECOND])
        ids = [each.instance_id for each in await discovery.discover()]
        self.change(discovery, [FIRST])
        answer = await discovery.discover([*filter(None, ids), "of-another-cloud"])
        self.assertNotIn(InstanceState.GONE, [each.state for each in answer])

    async def test_could_not_tell(self) -> None:
        """A failure is an error, never an empty answer, and ends with its cause."""
        discovery = self.make([FIRST])
        self.spoil(discovery)
        with self.assertRaises(DiscoveryFailed):
            await discovery.discover()
        self.change(discovery, [FIRST])
        self.assertEqual({FIRST}, await self.found(discovery))
