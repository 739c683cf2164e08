"""Whatever a public module of a release has exported keeps working."""

import warnings
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name

from twisted.trial.unittest import SynchronousTestCase

from e2d import interfaces
from e2d.interfaces import Compare, CompareTarget
from tests.options import slow
from tests.public_api import broken, describe, public_modules, recorded, still_fits

ROOT = Path(__file__).parents[1]
UPGRADES = ROOT / "docs/guide/upgrading/upgrade-reference.rst"

LOST = [
    "e2d.interfaces:IChangeSource.changes async(first, last, most_bytes)",
    "e2d.interfaces:IEtcdClient.watch async(key, range_end, start)",
    "e2d.interfaces:IRestorer.check async()",
]
"""Broken promises, which the manual admits. No program could call the last."""


class ReleaseTests(SynchronousTestCase):
    """Today's code against the records of all releases."""

    @slow
    def test_nothing_is_lost(self) -> None:
        """Each name exists, and takes the arguments that it took."""
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            found = broken(recorded())
        self.assertEqual(found, LOST, "\n".join(found))

    def test_plugins_need_nothing_new(self) -> None:
        """An interface of plugins may not even gain a method or a parameter."""
        first = recorded("0.1.0-*")
        found = {
            fact
            for name in ("IDiscovery", "IDiscoveryPlugin", "ISnapshotStore", "IUpload")
            for fact in describe(name, getattr(interfaces, name))
            if f"e2d.interfaces:{fact}" not in first
        }
        optional = {"ISnapshotStore.objects_after async(name, limit)"}
        self.assertEqual(found, optional)

    def test_manual(self) -> None:
        """The manual lists each module with a promise, and each loss."""
        listed = public_modules(ROOT)
        self.assertEqual({fact.split(":")[0] for fact in recorded()} - listed, set())
        self.assertEqual({name for name in listed if not find_spec(name)}, set())
        names = {fact.partition(":")[2].split()[0] for fact in LOST}
        text = UPGRADES.read_text()
        self.assertEqual({name for name in names if f"``{name}``" not in text}, set())

    def test_changed_signatures(self) -> None:
        """The comparison notices each change that breaks a caller."""
        old = "(a, b=1, *, c)"
        self.assertTrue(still_fits(old, "(a=0, b=1, c=2, *, d=3)"))
        for new in (
            *("(a, b=1)", "(x, b=1, *, c)", "(a, b, *, c)", "(a, b=2, *, c)"),
            *("(a, x=0, b=1, *, c)", "(a, *, b=1, c)", "(a, b=1, *, c, d)"),
            *(f"async{old}", "exists"),
        ):
            self.assertFalse(still_fits(old, new), new)


class DeprecationTests(SynchronousTestCase):
    """Code that was written for e2d 1.0."""

    def assert_warned(self, count: int) -> None:
        """The warnings point at this file, or Python would not show them."""
        found = {
            (warning["category"], warning["filename"], warning["message"])
            for warning in self.flushWarnings()
        }
        places = [warning[:2] for warning in found]
        self.assertEqual(places, [(DeprecationWarning, __file__)] * count)

    def test_names(self) -> None:
        """Each name warns. Other names are still missing."""
        from e2d.interfaces import CompareResult, Event, IWatch  # noqa: F401, PLC0415

        self.assert_warned(3)
        self.assertFalse(hasattr(interfaces, "frozen"))

    def test_compare(self) -> None:
        """A result comes before the operand, whether they have keywords or not."""
        less = interfaces.CompareResult.LESS
        start = (b"k", CompareTarget.VERSION)
        for old in (
            Compare(*start, less, 2),
            Compare(*start, less, operand=2),
            Compare(*start, result=less, operand=2),
        ):
            self.assertEqual((old.result, old.operand), (less, 2))
        self.assert_warned(2)
        self.assertEqual(Compare(*start, operand=0), Compare.holds(b"k", None))
        self.assertRaises(TypeError, Compare, *start)
        self.assertRaises(TypeError, Compare, *start, less)
        self.assert_warned(0)

    def test_others(self) -> None:
        """Attributes, defaults and functions give what they gave."""
        changes = resolve_name("e2d.convergence.membership_changes")
        self.assertEqual(changes.key_absent(b"k"), Compare.holds(b"k", None))
        self.assertEqual(changes.key_equal(b"k", b"v"), Compare.holds(b"k", b"v"))
        self.assertEqual(interfaces.ConfigurationRefused(reason="no").reason, "no")
        self.assertEqual(interfaces.Page(items=(), revision=1, next_key=None).count, 0)
        self.assert_warned(4)
