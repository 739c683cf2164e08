"""What ``e2d snapshot list`` and ``drills`` show an auditor."""

import json
import re
from datetime import timedelta
from types import SimpleNamespace

from attrs import evolve
from click.testing import CliRunner

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import decode_manifest, encode_manifest
from e2d.cli.backups import access, drilling, reading
from e2d.cli.backups.listing import drills, snapshots
from e2d.cli.config import load_or_refuse
from e2d.config import needs
from e2d.interfaces import JobFailed, StoreError
from e2d.snapshots.reading.drill_marks import MARKS_PATH, with_mark
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.restoring.drill import history
from e2d.snapshots.restoring.drill.history import DrillRecorder
from e2d.snapshots.stores import listing
from e2d.snapshots.writing.retention import make_pruner
from tests.options import slow
from tests.snapshots.saved import NOON, at_once
from tests.snapshots.writing.changes.cases import sealing
from tests.snapshots.writing.changes.logged import Logging, result

CONFIGURATION = """
apiVersion: e2d.crit.sh/v1beta1
snapshot: {retention: {last: 1, hourly: 0, daily: 0, yearly: 1}}
"""


class Case(SynchronousTestCase):
    """A store with a change log and seven snapshots, of which the last is encrypted."""

    def setUp(self) -> None:
        """Let the commands use that store."""
        log = Logging(self.mktemp())
        log.saving.may_prune = False
        log.saving.heartbeats.startService()
        for number in range(6):
            log.write(2)
            if number == 5:
                log.saving.heartbeats.stopService()
                log.saving.keys = sealing(b"\xab")
            result(log.saving.save())
        self.names = log.saving.names()
        self.folder = self.names[0].folder
        self.store = log.saving.store
        pool = SimpleNamespace(run=at_once, reactor=log.saving.clock)
        for module in (snapshots, drills):
            self.patch(
                module,
                "with_store",
                lambda _, work, **__: result(work(pool, self.store)),
            )
        self.patch(drills, "wall_clock", lambda: NOON + timedelta(days=30))
        self.path = self.mktemp()
        with open(self.path, "w") as file:
            file.write(CONFIGURATION)

    def run_command(self, command, *options):
        """The result of a command that succeeds."""
        words = ["-c", self.path, *options]
        done = CliRunner().invoke(command, words, catch_exceptions=False)
        self.assertEqual(done.exit_code, 0, done.output)
        return done

    def passed(self, name) -> None:
        """Note a pass, as e2d 1.6 does."""
        path = MARKS_PATH.format(name.folder)
        self.store.content[path] = with_mark({}, name.version, NOON)

    def failed(self, name, **later) -> None:
        """Record a failed drill."""
        at = NOON + timedelta(**later)
        result(
            DrillRecorder(self.store).failed(
                name.folder, name.version, JobFailed("bad"), at, "n1"
            )
        )


class TableTests(Case):
    """``e2d snapshot list``."""

    def mark(self, index, **fields) -> None:
        """Give a snapshot a mark."""
        name = self.names[index]
        mark = Mark(snapshot=name, **fields)
        self.store.content[name.mark] = mark.encode(SnapshotKeys())

    def column(self, title):
        """A column of the first table."""
        _cluster, *lines = self.run_command(
            snapshots.list_snapshots
        ).stdout.splitlines()
        header, *rows = (re.split("  +", line) for line in lines[:8])
        return [row[header.index(title)] for row in rows]

    def documents(self):
        """The snapshots in the JSON."""
        done = self.run_command(snapshots.list_snapshots, "--json")
        return json.loads(done.stdout)["snapshots"]

    def test_kept_by(self) -> None:
        """Each snapshot has its reason, and pruning removes just those without one."""
        self.mark(1, until=NOON + timedelta(days=365))
        self.passed(self.names[2])
        self.mark(3, is_saved=True)
        self.assertEqual(
            self.column("KEPT BY"),
            [
                "change log",
                "keep, until 2027-01-01 12:00:00 UTC",
                "drill",
                "last",
                "nothing: expired",
                "heartbeat",
                "last, daily, yearly",
            ],
        )
        staying = [each["version"] for each in self.documents() if each["kept_by"]]
        configuration = load_or_refuse(self.path, needs.PRUNE).configuration
        result(make_pruner(configuration, self.store, at_once).prune(self.names[-1]))
        self.assertEqual([each["version"] for each in self.documents()], staying)

    def test_marks(self) -> None:
        """A keep does not change who saved. A damaged mark tells nothing."""
        self.mark(1, is_saved=True, name="before", until=FOREVER)
        self.mark(2, until=FOREVER)
        self.store.content[self.names[3].mark] = b"{"
        self.assertEqual(self.column("BY")[:4], ["e2d", "operator", "e2d", "?"])
        self.assertEqual(self.column("NAME")[:3], ["-", "before", "-"])
        self.assertRegex(self.column("KEPT BY")[3], "^damaged")
        saved = self.documents()[1]
        self.assertEqual(
            [saved[key] for key in ("by_hand", "label", "kept_by", "kept_until")],
            [True, "before", ["keep"], "forever"],
        )

    def test_encrypted(self) -> None:
        """The manifest tells."""
        self.store.content[self.names[0].manifest] = b"{"
        self.assertEqual(self.column("ENCRYPTED"), ["?", *["no"] * 5, "yes"])

    def test_drill(self) -> None:
        """The last drill counts. Up to e2d 1.2, a pass is in the manifest."""
        manifest = decode_manifest(self.store.content[self.names[0].manifest], ())
        old = encode_manifest(evolve(manifest, verified_at=NOON), None)
        self.store.content[self.names[0].manifest] = old
        self.passed(self.names[1])
        self.assertEqual(self.column("DRILL")[:3], ["passed", "passed", "-"])
        self.failed(self.names[1], hours=1)
        self.assertEqual(self.column("DRILL")[:3], ["passed", "FAILED", "-"])

    def test_old_generation(self) -> None:
        """No daemon prunes it."""
        self.mark(1, until=FOREVER)
        later = evolve(self.names[0], folder=evolve(self.folder, generation=2))
        self.store.content |= {later.snapshot: b"", later.manifest: b""}
        kept_by = self.column("KEPT BY")
        self.assertEqual(kept_by[:2], ["old generation", "keep, forever"])

    @slow
    def test_pages(self) -> None:
        """The result does not depend on where the pages of the listing end."""
        self.mark(3, is_saved=True)
        whole = self.run_command(snapshots.list_snapshots).stdout
        for size in (4, 5, 9):
            self.patch(listing, "PAGE", size)
            self.assertEqual(self.run_command(snapshots.list_snapshots).stdout, whole)

    @slow
    def test_pages_from_threads(self) -> None:
        """A directory's pages arrive later, as tuples from a thread."""
        whole = self.run_command(snapshots.list_snapshots).stdout
        waiting = []

        def wait():
            waiting.append(Deferred())
            return waiting[-1]

        def with_store(_configuration, work, **_):
            pool = SimpleNamespace(run=at_once)
            done = Deferred.fromCoroutine(work(pool, self.store))
            while waiting:
                waiting.pop().callback(("first", "second"))
            return self.successResultOf(done)

        self.store.delays["objects"] = wait
        self.patch(snapshots, "with_store", with_store)
        self.patch(listing, "PAGE", 9)
        self.assertEqual(self.run_command(snapshots.list_snapshots).stdout, whole)

    def test_unreadable(self) -> None:
        """A store that can only be listed is listed, and nothing is called expired."""
        self.store.refused["read"] = StoreError("denied")
        self.assertEqual(self.column("KEPT BY") + self.column("DRILL"), ["?"] * 14)

    def test_without_keys(self) -> None:
        """Only the keys tell whether an unsigned mark keeps its snapshot."""
        self.mark(3)
        self.mark(4)
        with open(self.path, "w") as file:
            keys = "signingKeyFile: /nonexistent/key, retention:"
            file.write(CONFIGURATION.replace("retention:", keys))
        self.assertEqual(self.column("KEPT BY")[2:4], ["nothing: expired", "?"])
        warning = self.run_command(snapshots.list_snapshots).stderr
        self.assertRegex(warning, "not known: .*/nonexistent/key")


class DrillsTests(Case):
    """``e2d snapshot drills``."""

    def listed(self, *options):
        """The generation and the result of each drill."""
        done = self.run_command(drills.drills, "--json", *options)
        found = json.loads(done.stdout)["drills"]
        return [(each["generation"], each["passed"]) for each in found]

    def test_since(self) -> None:
        """The default is 400 days, of all generations, also those without snapshots."""
        self.failed(self.names[0], days=-371)
        self.failed(self.names[0], days=-369)
        self.passed(self.names[1])
        later = evolve(self.names[0], folder=evolve(self.folder, generation=2))
        self.failed(later, days=29)
        self.assertEqual(self.listed(), [(1, False), (1, True), (2, False)])
        self.assertEqual(self.listed("--since", "2d"), [(2, False)])
        self.assertEqual(len(self.listed("--since", "500d")), 4)
        self.assertEqual(self.listed("--since", "1y"), [(1, True), (2, False)])

    def test_refused(self) -> None:
        """A drill by hand is recorded if its backup is unusable, but not for a typo."""
        pool = SimpleNamespace(run=at_once, reactor=None)
        self.patch(
            access, "with_store", lambda _, work, *__: result(work(pool, self.store))
        )
        self.patch(drilling, "wall_clock", lambda: NOON)
        for name in (self.names[2], self.names[-1]):
            self.store.content[name.manifest] = b"{"
        for words in ([], [self.names[2].version], ["0badf00d"], ["--revision=999"]):
            done = CliRunner().invoke(
                reading.verify, ["-c", self.path, "--drill", *words]
            )
            self.assertIsInstance(done.exception, ArchiveError)
        self.assertRegex(
            self.run_command(drills.drills).stdout,
            f"FAILED .* operator .*{self.names[-1].version}: its manifest is damaged"
            f".*\n.*FAILED +{self.names[2].version} +operator .*\n2 drills",
        )

    def test_none(self) -> None:
        """The output says so, and how to run one."""
        done = self.run_command(drills.drills)
        self.assertRegex(done.output, "(?s)^0 drills.*verify --drill")

    def test_full_day(self) -> None:
        """The sum does not look complete once a day's results were dropped."""
        self.patch(history, "_MAX_A_DAY", 2)
        self.failed(self.names[0])
        self.assertIn("\n1 drill since", self.run_command(drills.drills).stdout)
        for minutes in (1, 2):
            self.failed(self.names[0], minutes=minutes)
        done = self.run_command(drills.drills)
        self.assertIn("\nat least 2 drills since", done.stdout)
        self.assertIn("only the first 2 failures of 2026-01-01", done.stderr)
        self.assertNotIn("only", self.run_command(drills.drills, "--since=9d").stderr)

    def test_years_and_months(self) -> None:
        """``1y6m`` is not taken for a year and six minutes."""
        done = CliRunner().invoke(drills.drills, ["--since=1y6m"])
        self.assertEqual(done.exit_code, 2)
        self.assertIn("--since", done.stderr.splitlines()[-1])

    def test_damaged(self) -> None:
        """The other drills are listed, with a warning."""
        self.failed(self.names[0])
        self.store.content[f"{self.folder}/drills-2026-01.ndjson"] += b"\xff"
        done = self.run_command(drills.drills)
        self.assertRegex(done.stdout, f"FAILED +{self.names[0].version} +e2d +n1 +bad")
        self.assertIn("1 damaged line", done.stderr)
