"""The interfaces that plugins implement ask nothing new of them."""

from twisted.trial.unittest import SynchronousTestCase
from zope.interface.interface import InterfaceClass, Method

from e2d.interfaces import IDiscovery, IDiscoveryPlugin, ISnapshotStore, IUpload


def members(interface: InterfaceClass) -> dict[str, tuple[str, ...] | None]:
    """The parameters of each method, and None for each attribute."""
    return {
        name: member.positional if isinstance(member, Method) else None
        for name, member in interface.namesAndDescriptions(all=True)
    }


class PluginInterfaceTests(SynchronousTestCase):
    """A new method or parameter would break every plugin, unless it is optional."""

    def test_discovery(self) -> None:
        """A discovery plugin needs two methods and two names."""
        self.assertEqual(
            members(IDiscoveryPlugin), {"name": None, "make": ("context",)}
        )
        self.assertEqual(members(IDiscovery), {"label": None, "discover": ("watched",)})

    def test_store(self) -> None:
        """Of a store's methods, only ``objects_after`` is optional."""
        self.assertEqual(
            members(ISnapshotStore),
            {
                "url": None,
                "objects": (),
                "objects_after": ("name", "limit"),
                "original": (),
                "read": ("name", "consume"),
                "write": ("name", "content"),
                "create": ("name", "content"),
                "upload": ("name", "expected_bytes"),
                "remove": ("name",),
            },
        )
        self.assertEqual(
            members(IUpload), {"write": ("piece",), "complete": (), "abort": ()}
        )
