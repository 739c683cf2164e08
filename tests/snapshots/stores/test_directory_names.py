"""What a directory store keeps of large directories, and when it reads them again."""

from __future__ import annotations

import os
from pathlib import Path
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.stores import directory_names
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.support.loop_state import LoopState
from e2d.support.machine.clock import wall_clock
from e2d.tap.backups.building import make_snapshots
from simulation.network.reactor import MemoryDaemonReactor
from tests.config.loading import loaded
from tests.options import slow
from tests.snapshots.saved import at_once


class LargeDirectoryTests(SynchronousTestCase):
    """A directory counts as large from five names on, and has twenty."""

    def setUp(self):
        """Open it for ticks and for searches, and let both read it."""
        self.patch(directory_names, "_NAMES_AT_EACH_END", 4)
        self.patch(directory_names, "_NAMES_AHEAD", 6)
        self.root = Path(self.mktemp()).absolute()
        self.folder = self.root / "a"
        self.folder.mkdir(parents=True)
        for number in range(10, 30):
            (self.folder / str(number)).touch()
        os.utime(self.folder, (0, 0))
        place = ("file:///x/", str(self.root), None, at_once)
        self.ticks = DirectoryStore(*place, for_ticks=True)
        self.searches = DirectoryStore(*place)
        self.last(self.ticks)
        self.last(self.searches)

    def names(self, store, after, limit=100):
        """One page."""
        page = self.successResultOf(store.objects_after(after, limit))
        return [each.name for each in page.objects]

    def last(self, store):
        """The last name, found as a search does: from the beginning, then the end."""
        self.names(store, "", 2)
        return self.names(store, "a/28")[-1]

    def freeze_times(self):
        """Be a file system whose times show no change."""
        stamp = directory_names._Stamp(0, 0, 0, 0)
        self.patch(directory_names, "_stamp", lambda _directory: stamp)
        self.last(self.ticks)
        self.last(self.searches)

    def test_other_writer(self):
        """What another node writes is seen, even if a write of our own follows."""
        (self.folder / "30").touch()
        self.successResultOf(self.ticks.write("a/10", b""))
        self.assertEqual(self.last(self.ticks), "a/30")

    def test_hidden_from_search(self):
        """A search does not depend on the times."""
        self.freeze_times()
        (self.folder / "30").touch()
        self.assertEqual(self.last(self.searches), "a/30")

    def test_hidden_from_ticks(self):
        """A tick sees such a file after some writes, and a removal at once."""
        self.freeze_times()
        (self.folder / "30").touch()
        (self.folder / "29").unlink()
        self.assertEqual(self.names(self.ticks, "a/28"), [])
        for _ in range(100):
            self.successResultOf(self.ticks.write("a/10", b""))
        self.assertEqual(self.last(self.ticks), "a/30")

    def test_write_during_pass(self):
        """A pass that has missed a write of another thread is not used again."""
        read = directory_names._read

        def overtaken(directory, after):
            found = read(directory, after)
            if directory == str(self.folder):
                patch.restore()
                self.successResultOf(self.ticks.write("a/30", b""))
            return found

        self.freeze_times()
        patch = self.patch(directory_names, "_read", overtaken)
        self.names(self.ticks, "a/18", 2)
        self.assertEqual(self.names(self.ticks, "a/28"), ["a/29", "a/30"])

    @slow
    def test_own_changes(self):
        """After any changes of its own, each page is that of a whole listing."""
        self.freeze_times()
        random, expected = Random(1), {f"a/{number}" for number in range(10, 30)}
        for _ in range(300):
            name = f"a/{random.randrange(40):02}{random.choice(['', '', '.x', 'd/e'])}"
            change = random.choice([self.ticks.write, self.ticks.create, None])
            self.successResultOf(
                change(name, b"") if change else self.ticks.remove(name)
            )
            expected = expected | {name} if change else expected - {name}
            after = random.choice(sorted(expected))[: random.randrange(8)]
            following = sorted(each for each in expected if each > after)
            self.assertEqual(self.names(self.ticks, after, 5), following[:5])


class DaemonTests(SynchronousTestCase):
    """The stores that a daemon opens."""

    def test_search_apart(self):
        """Only snapshots use names from earlier listings, and the search does not."""
        configuration = loaded("snapshot: {file: 'file:///x/'}")
        reactor = MemoryDaemonReactor()
        loop = LoopState(reactor, wall_clock)
        parts = make_snapshots(reactor, lambda: configuration, None, None, loop)
        users = (parts.snapshots._taker, parts.store_check)
        stores = [each._store._open_store() for each in users]
        self.assertEqual([each._for_ticks for each in stores], [True, False])
