"""The backups on the status page."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.etcd_keys import DrillReason, DrillRecord
from e2d.model.codes import Code
from e2d.status.report import ChangeLogReport, DrillReport
from e2d.status.timeline import RestorableSpan, StoredPoint, Timeline
from e2d.status.warnings import coded
from tests.api.page.samples import HEALTHY, backed_up
from tests.api.page.shown import NOW, Shown, before
from tests.cluster.backups.builders import mass_delete


def span(first, last, revisions, generation=1):
    """From so many seconds ago to so many."""
    return RestorableSpan(
        generation=generation,
        first_at=before(first),
        last_at=before(last),
        first_revision=revisions[0],
        last_revision=revisions[1],
    )


def listed(*spans, snapshots=(), **changes):
    """Each span has its snapshot; further ones are an age and a revision."""
    points = [
        StoredPoint(
            generation=e.generation, revision=e.first_revision, taken_at=e.first_at
        )
        for e in spans
    ]
    points += [
        StoredPoint(generation=1, revision=r, taken_at=before(age))
        for age, r in snapshots
    ]
    return evolve(
        Timeline(listed_at=NOW, spans=spans, snapshots=tuple(points)), **changes
    )


class BackupTests(SynchronousTestCase):
    """The time line, and the words beside it."""

    def test_no_store(self):
        """That is said, and nothing is drawn."""
        self.assertEqual(
            Shown(evolve(HEALTHY, snapshots=None))["backups"],
            "Backups This node takes no backups: snapshot.file is not set.",
        )

    def test_mass_delete(self):
        """The time line has a mark at its time, and the top has the command."""
        report = evolve(backed_up(), mass_delete=mass_delete(at=before(600)))
        page = Shown(report, listed(span(3600, 500, (1, 9))))
        mark, _legend = (a for _, a in page.elements if a.get("class") == "deleted")
        self.assertEqual(mark["x1"], "33.9%")
        self.assertIn("many keys deleted", page["figcaption"])
        self.assertIn("e2d keys history --prefix '' --since 54", page["findings"])

    def test_well(self):
        """The last span reaches the present, although the listing is older."""
        page = Shown(backed_up(), listed(span(3600, 500, (1, 9))))
        self.assertIn(
            "you would lose up to 1 s of writes. The restore would take about 40 s,"
            " and up to 66 s more",
            page["backups"],
        )
        self.assertIn(
            "every revision from 1 h ago until now; 1 snapshot", page["backups"]
        )
        self.assertEqual((page.bars("span"), page.bars("hole")), ([(0, 100)], []))

    def test_heard_from_the_writer(self):
        """The larger figure of another node is no sign of trouble."""
        page = Shown(backed_up(loss_seconds=18), listed(span(3600, 500, (1, 9))))
        self.assertIn("every revision from 1 h ago until now", page["backups"])

    def test_no_promise(self):
        """The reason stands in place of the figures."""
        report = backed_up(loss_seconds=None, no_promise="a total loss is final")
        self.assertIn("A total loss is final.", Shown(report, listed())["backups"])

    def test_idle(self):
        """A cluster without writes has no log, and can be restored all the same."""
        page = Shown(backed_up(loss_seconds=0), listed(snapshots=[(600, 7)]))
        self.assertIn("lose no writes", page["backups"])
        self.assertEqual(page.bars("span"), [(0, 100)])

    def test_hole(self):
        """It lies between two spans."""
        page = Shown(
            backed_up(), listed(span(3600, 600, (1, 9)), span(60, 9, (20, 30)))
        )
        self.assertIn(
            "Hole of 9 m from 2026-01-02 02:54:05 UTC (10 m ago), after revision 9",
            page["backups"],
        )
        self.assertEqual(page.bars("hole"), [(34, 73)])

    def test_hole_before_the_newest_snapshot(self):
        """The log has not reached it, and there has been no write since."""
        page = Shown(backed_up(), listed(span(3600, 600, (1, 9)), snapshots=[(60, 20)]))
        self.assertEqual(page.bars("hole"), [(34, 73)])

    def test_snapshot_ahead_of_the_log(self):
        """For a moment that is no hole."""
        page = Shown(backed_up(), listed(span(3600, 3, (1, 9)), snapshots=[(2, 20)]))
        self.assertEqual(page.bars("hole"), [])

    def test_restored(self):
        """The time between two generations is a hole, and nobody's fault."""
        page = Shown(
            backed_up(2), listed(span(3600, 600, (1, 9)), span(60, 9, (20, 30), 2))
        )
        self.assertIn("when the cluster was restored", page["backups"])
        self.assertIn("generation 2", page["top"])

    def test_moved(self):
        """A generation that a move began is not called a restore."""
        report = backed_up(2)
        report = evolve(report, recovery=evolve(report.recovery, moved_from=1))
        page = Shown(report, listed(span(3600, 600, (1, 9)), span(60, 9, (20, 30), 2)))
        self.assertIn("when generation 2 began", page["backups"])
        self.assertNotIn("was restored", page["top"] + page["backups"])

    def test_log_behind(self):
        """The time line ends in a hole."""
        page = Shown(backed_up(loss_seconds=60), listed(span(3600, 60, (1, 9))))
        self.assertIn(
            "nothing has been stored since 2026-01-02 03:03:05", page["backups"]
        )
        self.assertEqual(page.bars("hole"), [(73, 100)])

    def test_without_quorum(self):
        """Only the store's word counts."""
        page = Shown(backed_up(loss_seconds=None), listed(span(3600, 60, (1, 9))))
        self.assertIn("The cost of a total loss is not known", page["backups"])
        self.assertIn("until the last stored change, 1 m ago", page["backups"])
        self.assertEqual(page.bars("span"), [(0, 73)])

    def test_log_without_writer(self):
        """The page says that no node writes the log."""
        page = Shown(backed_up(changes=ChangeLogReport()), listed())
        self.assertIn("Change log no reachable node is writing it", page["backups"])

    def test_log_late(self):
        """A log that is behind still names its writer."""
        page = Shown(backed_up(loss_seconds=600), listed())
        self.assertIn("written by n2, but not up to date", page["backups"])

    def test_log_off(self):
        """Only snapshots are drawn."""
        page = Shown(
            backed_up(changes=None, loss_seconds=50),
            listed(snapshots=[(110, 1), (50, 7)]),
        )
        self.assertIn(
            "Can be restored 2 snapshots, the oldest from 1 m 50 s ago Change log off",
            page["backups"],
        )
        self.assertEqual(page.bars("span") + page.bars("hole"), [])

    def test_not_listed(self):
        """That is not the same as an empty store."""
        self.assertIn("not known yet", Shown(backed_up(), Timeline())["backups"])
        self.assertIn("restored nothing", Shown(backed_up(), listed())["backups"])

    def test_old_listing(self):
        """Its age is given, with the reason."""
        timeline = listed(
            span(3600, 600, (1, 9)), listed_at=before(90), problem=Problem("denied")
        )
        words = Shown(backed_up(), timeline)["backups"]
        self.assertIn(
            "stored change, 10 m ago; 1 snapshot (as listed 1 m 30 s ago)", words
        )
        self.assertIn("Cannot list the store: denied", words)

    def test_store_has_lost_backups(self):
        """That is the verdict, and the writer's lag no longer counts."""
        warnings = coded(Code.BACKUP, "objects are gone")
        report = evolve(backed_up(loss_seconds=None), warnings=warnings)
        page = Shown(report, listed(snapshots=[(600, 7)]))
        self.assertEqual(
            page["h1"], "The cluster serves, but the backups need attention."
        )
        self.assertIn("objects are gone", page["findings"])
        self.assertNotIn("you would lose", page["backups"])
        self.assertEqual(page.bars("span"), [])

    def test_stuck(self):
        """The lag that the loop saw last is not drawn as current."""
        report = backed_up()
        report = evolve(report, loop=evolve(report.loop, problem="a turn hangs"))
        self.assertEqual(
            Shown(report, listed(span(3600, 60, (1, 9)))).bars("span"), [(0, 73)]
        )

    def test_emptied_store(self):
        """Nothing is promised once the listing is empty."""
        words = Shown(backed_up(), listed())["backups"]
        self.assertNotIn("you would lose", words)
        self.assertIn("10 m ago, but the store does not list it", words)

    def test_newest_snapshot(self):
        """It is never older than one on the time line."""
        page = Shown(backed_up(), listed(snapshots=[(600, 7), (30, 12)]))
        self.assertIn("Newest snapshot 30 s ago, revision 12 ", page["backups"])

    def test_encrypted(self):
        """What is not known passes for neither answer."""
        for encrypted, words in ((True, "yes"), (False, "no ("), (None, "not known")):
            page = Shown(backed_up(encrypted=encrypted), listed())
            self.assertIn(f"Encrypted {words}", page["backups"])

    def test_scale(self):
        """The legend says that equal distances are not equal times."""
        self.assertIn("Logarithmic", Shown(backed_up(), listed())["backups"])

    def test_no_copy(self):
        """A copy that nobody asked for is no unknown."""
        self.assertIn("Copy not configured", Shown(backed_up(), listed())["backups"])

    def test_drill_failed(self):
        """An older success does not hide it."""
        record = DrillRecord(
            generation=1,
            ended_at=before(5),
            verified_at=before(500),
            store_problem=DrillReason("keys differ"),
        )
        page = Shown(backed_up(drill=DrillReport(record=record)), listed())
        self.assertIn("Drill the last trial restore failed", page["backups"])

    def test_drill_without_comparison(self):
        """It does not pass for a full drill."""
        record = DrillRecord(
            generation=1,
            verified="0e428e9a",
            verified_at=before(5),
            keys_compared=False,
        )
        page = Shown(backed_up(drill=DrillReport(record=record)), listed())
        self.assertIn("without a comparison of the keys", page["backups"])

    def test_wrong_clocks(self):
        """Times in the future, or long ago, stay on the axis."""
        page = Shown(backed_up(), listed(span(10**9, -500, (1, 9))))
        self.assertEqual(page.bars("span"), [(0, 100)])
