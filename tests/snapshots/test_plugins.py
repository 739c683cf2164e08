"""Tests of `e2d.snapshots.plugins`."""

from __future__ import annotations

import sys
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import directlyProvides

from e2d.config import ConfigurationError, load
from e2d.host.facts import host_facts
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.opening import make_store
from e2d.snapshots.plugins import has_plugin, open_plugin
from e2d.snapshots.stores.wrappers import LazyStore
from simulation.snapshot_store import MemorySnapshotStore
from tests.snapshots.saved import at_once


class PluginTests(SynchronousTestCase):
    """`has_plugin`, `open_plugin`."""

    def install(self, factory: str, scheme: str = "mem") -> None:
        """Install a package with this entry point for a scheme."""
        root = Path(self.mktemp()).absolute()
        info = root / "mem-1.dist-info"
        info.mkdir(parents=True)
        (info / "METADATA").write_text("Metadata-Version: 2.1\nName: mem\nVersion: 1\n")
        (info / "entry_points.txt").write_text(
            f"[e2d.snapshot_stores]\n{scheme} = {factory}\n"
        )
        self.patch(sys, "path", [str(root), *sys.path])

    def opened(self) -> ISnapshotStore:
        """Open the store of a URL."""
        return open_plugin("mem://x/", at_once)

    def test_works(self) -> None:
        """The factory is called with the URL."""
        self.assertFalse(has_plugin("mem"))
        self.install(f"{__name__}:store_at")
        self.assertTrue(has_plugin("mem"))
        self.assertEqual(self.opened().url, "mem://x/")

    def test_without_create(self) -> None:
        """Objects are created in a store that can only read and write them."""
        self.install(f"{__name__}:without_create")
        store = LazyStore("mem://x/", at_once, self.opened)
        for created in [True, False]:
            creating = Deferred.fromCoroutine(store.create("a", b"x"))
            self.assertEqual(self.successResultOf(creating), created)

    def test_without_pages(self) -> None:
        """A store that only lists everything at once gives that as one page."""
        self.install(f"{__name__}:without_create")
        store = LazyStore("mem://x/", at_once, self.opened)
        for name in "gfedcba":
            self.successResultOf(store.write(name, b"x"))
        page = self.successResultOf(store.objects_after("a", 4))
        self.assertEqual([each.name for each in page.objects], list("bcdefg"))
        self.assertFalse(page.more)

    def test_mended(self) -> None:
        """A plugin that has failed, as it may during a boot, is tried again."""
        self.install(f"{__name__}:breaks")
        store = self.opened()
        self.install(f"{__name__}:store_at")
        self.assertEqual(self.successResultOf(store.objects()), ())

    def test_broken(self) -> None:
        """Defects of a plugin are reported when the store is used."""
        for factory in [
            "no_such_module:x",
            f"{__name__}:breaks",
            f"{__name__}:nothing",
        ]:
            self.install(factory)
            listing = Deferred.fromCoroutine(self.opened().objects())
            error = self.failureResultOf(listing, StoreError).value
            self.assertIn(factory, str(error))
            self.assertNotIn("\n", str(error))

    def load(self, snapshot: dict[str, object]) -> None:
        """Load a configuration, as ``config check`` and the daemon do."""
        load(repr({"snapshot": snapshot}), source="test", host=host_facts("127.0.0.1"))

    def test_query(self) -> None:
        """Only the plugin gets it. In messages and in the status, it is masked."""
        self.install(f"{__name__}:store_at")
        stores = []
        for url in ("mem://x/?token=hush", "mem://x/?token=hush2"):
            text = repr({"snapshot": {"file": url}})
            loaded = load(text, source="test", host=host_facts("127.0.0.1"))
            stores.append(make_store(loaded.configuration, at_once))
        self.assertRegex(stores[0].url, r"^mem://x/\?\*{3}[0-9a-f]{4}$")
        self.assertNotEqual(stores[0].url, stores[1].url)
        self.install(f"{__name__}:tells_its_url")
        listing = Deferred.fromCoroutine(stores[0].objects())
        self.assertIn("?token=hush", self.failureResultOf(listing).getErrorMessage())

    def test_other_azure(self) -> None:
        """Another package's plugin for ``az`` keeps its URLs, and needs no obstore."""
        self.hide_obstore()
        self.install(f"{__name__}:store_at", "az")
        self.load({"file": "az://X?y"})
        self.assertIsInstance(open_plugin("az://X?y", at_once), MemorySnapshotStore)

    def hide_obstore(self) -> None:
        """Python then neither finds nor imports it."""
        if "obstore" in sys.modules:
            self.addCleanup(sys.modules.update, obstore=sys.modules["obstore"])
        self.addCleanup(sys.modules.pop, "obstore")
        sys.modules["obstore"] = None

    def test_no_obstore(self) -> None:
        """One line says what to install, for the store and for its copy."""
        self.hide_obstore()
        azure = {"file": "az://backups/"}
        for snapshot in (azure, {"file": "s3://backups/", "copy": azure}):
            error = self.assertRaises(ConfigurationError, self.load, snapshot)
            self.assertRegex(str(error), r"\A.*obstore.*bundle.*\Z")

    def test_bad_azure_urls(self) -> None:
        """They are refused, and a SAS token in them is not repeated."""
        for url in (
            "az://backups/a?sig=SECRET",
            "az://backups/a b?sig=SECRET",
            "https://first.blob.core.windows.net/backups?sig=SECRET",
            "az://first.blob.core.windows.net/",
            "az://Backups/",
            "az://backups/a//b",
            "az://backups/../b",
        ):
            error = self.assertRaises(ConfigurationError, self.load, {"file": url})
            self.assertNotIn("SECRET", str(error))


def store_at(url: str, _run_in_pool: object) -> MemorySnapshotStore:
    """A factory that works."""
    return MemorySnapshotStore(url)


def without_create(url: str, _run_in_pool: object) -> object:
    """A factory whose store has neither ``create`` nor ``objects_after``."""
    memory = MemorySnapshotStore(url)
    names = set(ISnapshotStore.names()) - {"create", "objects_after"}
    store = SimpleNamespace(**{name: getattr(memory, name) for name in names})
    directlyProvides(store, ISnapshotStore)
    return store


def tells_its_url(url: str, _run_in_pool: object) -> ISnapshotStore:
    """A factory that fails with the URL that it was given."""
    raise ValueError(url)


def breaks(_url: str, _run_in_pool: object) -> None:
    """A factory with a defect."""
    raise RuntimeError("two\nlines")


def nothing(_url: str, _run_in_pool: object) -> None:
    """A factory that returns nothing."""
