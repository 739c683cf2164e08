"""Tests of `e2d.cli.status.rendering`."""

from __future__ import annotations

from datetime import UTC, datetime
from textwrap import dedent

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cli.status.rendering import status_lines
from e2d.cli.text import Tone
from e2d.cluster.situation import Situation
from e2d.model import DataKind, GossipState, Pause
from e2d.model.codes import Code
from e2d.model.limits import Usage
from e2d.model.store import ClusterFolder, replaced_backups
from e2d.status.node_status import cluster_report
from e2d.status.report import ChangeLogReport, Report, RestartReport
from e2d.status.warnings import coded
from simulation.fake_daemon import (
    failed_report,
    gossiping_report,
    ring_member,
    serving_report,
    starting_report,
)
from tests.api.page.samples import HEALTHY
from tests.cli.status.shown import received, shown
from tests.cluster.builders import THREE, cluster, holder, member_ref, says, with_node
from tests.status.samples import full_report, three


def first(report: Report) -> str:
    """The first line of the status."""
    return status_lines(received(report))[0].text


class StatusTests(SynchronousTestCase):
    """`status_lines`, letter by letter."""

    maxDiff = None

    def assert_shown(self, report: Report, expected: str) -> None:
        """The whole status."""
        self.assertEqual(shown(report), dedent(expected))

    def test_serving(self) -> None:
        """The answer comes first, and paths last."""
        self.assert_shown(
            serving_report(),
            """\
            serving: healthy; no backups; n1 is the leader; 1 of 1 voter up

            snapshots this node takes none: snapshot.file is not set
            members   1 of 1 voter up
                      n1  leader    8e9e05c52164694d
            stop      not safe to stop this node: there may be no quorum without it
            database  20.5 kB, 16.4 kB in use; revision 12
            etcd      3.5.16, serving for 2 m 10 s
                      clients http://127.0.0.1:2379, peers http://127.0.0.1:2380
            e2d       idle: etcd serves with quorum
            node      n1 in cluster e2d, e2d 0.1.0, up 2 m 11 s
            data      /var/lib/e2d: holds member 8e9e05c52164694d
            """,
        )

    def test_verbose(self) -> None:
        """Process IDs and the other paths are shown on request, at the end."""
        lines = status_lines(received(full_report()), verbose=True)
        usual, details = "\n".join(line.text for line in lines).split("\ndetails")
        words = ["4242", "4243", "config.yaml", "e2d.sock", "file:///backups"]
        self.assertEqual([each for each in words if each in details], words)
        self.assertEqual([each for each in words if each in usual], [])
        self.assertNotIn("details", shown(full_report()))

    def test_backup_age(self) -> None:
        """The age of the backup follows the verdict."""
        self.assertIn("\n\nsnapshots newest 4 m old", shown(full_report()))

    def test_backup_not_known(self) -> None:
        """A node that cannot read etcd does not claim that there is no backup."""
        snapshots = full_report().snapshots
        self.assertIn(
            "snapshots none yet", shown(evolve(serving_report(), snapshots=snapshots))
        )
        self.assertIn(
            "snapshots age not known",
            shown(evolve(failed_report(), snapshots=snapshots)),
        )

    def test_backup_denied(self) -> None:
        """Nor does one that serves, but whose password etcd rejects."""
        report = evolve(serving_report(), snapshots=full_report().snapshots)
        text = shown(evolve(report, cluster=evolve(report.cluster, denied="no")))
        self.assertIn("snapshots age not known", text)
        self.assertNotRegex(text, "clocks|not begun|drill")

    def test_log_before_first_snapshot(self) -> None:
        """Its writer does not report yet, so it is not said to be missing."""
        snapshots = evolve(full_report().snapshots, changes=ChangeLogReport())
        text = shown(evolve(serving_report(), snapshots=snapshots))
        self.assertIn("change log: waiting for the first snapshot", text)

    def test_save_on_the_writer(self) -> None:
        """A snapshot is advised on the node that is known to reach the store."""
        report, log = full_report(), ChangeLogReport(writer="n3")
        snapshots = evolve(report.snapshots, changes=log, users_unknown=True)
        text = " ".join(shown(evolve(report, snapshots=snapshots)).split())
        self.assertIn("`e2d snapshot save` on n3", text)

    def test_sizes_of_old_data(self) -> None:
        """The command names the largest of the replaced generations."""
        sizes = {
            ClusterFolder(lineage="a" * 16, generation=number, cluster_id=number): size
            for number, size in ((1, 1000), (2, 4000), (3, 9000))
        }
        report = full_report()
        replaced = replaced_backups(sizes, (), is_partial=True)
        report = evolve(
            report,
            snapshots=evolve(report.snapshots, replaced=replaced),
            limits=(Usage("aside_bytes", 7000, 10**9, "/data/e2d/aside"),),
        )
        text = " ".join(shown(report).split())
        self.assertRegex(text, "generations 1, 2 take at least 5.*--generation 2`")
        self.assertRegex(text, r"7\S* kB of old data in /data/e2d/aside")

    def test_age_from_the_store(self) -> None:
        """While etcd does not serve, the store tells the age."""
        snapshots = evolve(full_report().snapshots, stored_age_seconds=90)
        self.assertIn(
            "snapshots the newest change in the store is 1 m 30 s old",
            shown(evolve(failed_report(), snapshots=snapshots)),
        )

    def test_total_loss(self) -> None:
        """The line has unsaved users and both waits, or else why it has no figures."""

        def said(**cost):
            report = full_report()
            text = shown(evolve(report, snapshots=evolve(report.snapshots, **cost)))
            return " ".join(text.split())

        self.assertIn(
            "would cost up to 7 s of writes, and changes of users, roles or"
            " authentication that are not saved yet; a restore would take about 3 s"
            " (3 m 11 s at other addresses)",
            said(
                loss_seconds=7,
                users_unsaved_seconds=7,
                restore_seconds=3,
                restore_elsewhere_seconds=191,
            ),
        )
        self.assertIn("a total loss is final", said(no_promise="a total loss is final"))
        self.assertIn(
            "7 s of writes; a restore would take an unknown time the store is away",
            said(loss_seconds=7, restore_seconds=None, no_promise="the store is away"),
        )

    def test_backups_fail(self) -> None:
        """The row says so before the age of the last one that worked."""
        report = full_report()
        failing = evolve(report.snapshots, problem=Problem("the disk is full"))
        self.assertRegex(
            shown(evolve(report, snapshots=failing)),
            "snapshots backups are FAILING.*\n +newest 4 m old",
        )

    def test_cancelled_restart(self) -> None:
        """Members are pending only while the rolling restart goes on."""
        restart = RestartReport(
            order=1,
            by="uid 0",
            state="running",
            reason="n2 is next",
            restarting=None,
            pending=("n2",),
            restarted=("n1",),
            skipped=(),
        )
        self.assertIn("pending: n2", shown(evolve(serving_report(), restart=restart)))
        ended = evolve(restart, state="ended", reason="cancelled")
        self.assertIn(
            "not be restarted: n2", shown(evolve(serving_report(), restart=ended))
        )

    def test_stop_with_data(self) -> None:
        """Only a node without data is said not to matter for quorum."""
        self.assertIn("no etcd data", shown(failed_report()))
        holds = evolve(failed_report(), data_kind=DataKind.HOLDS)
        self.assertIn("not safe to stop", shown(holds))

    def test_gossiping(self) -> None:
        """A node in a ring says who is missing from it."""
        report = gossiping_report(ring_member("n2", GossipState.SUSPECT, 4.0))
        self.assertIn(
            "gossip    1 alive, 1 suspect; encrypted\n"
            "          suspect: n2 (10.0.0.2:7980) in this state for 4 s\n",
            shown(report),
        )

    def test_starting(self) -> None:
        """A node that starts says for how long, and gives no advice."""
        self.assertEqual(
            shown(starting_report()).partition("\n\n")[0],
            "NOT serving (E2D-W01): etcd has been starting for 3 s and does not serve"
            " yet",
        )

    def test_member_down(self) -> None:
        """The advice names the member that does not answer."""
        lines = status_lines(received(three("well", "silent")))
        self.assertEqual(lines[0].tone, Tone.CAUTION)
        self.assertRegex(lines[1].text, "^do: .* n3: run `e2d status` there")

    def test_too_few(self) -> None:
        """A cluster below its target size is advised to get another node."""
        self.assertRegex(
            shown(three("well")), "target size.*\n.*\ndo: .* another machine"
        )

    def test_paused(self) -> None:
        """A pause is shown with what is left of it, who asked and why."""
        pause = Pause(
            until_at=datetime(2026, 1, 2, 4, 0, tzinfo=UTC),
            by="uid 0",
            reason="new disk",
        )
        lines = shown(evolve(serving_report(), pause=pause)).splitlines()
        self.assertEqual(
            lines[1],
            "paused    until 2026-01-02T04:00:00Z (55 m 55 s left) by uid 0: new disk",
        )
        self.assertRegex(" ".join(lines), "no members are changed.*e2d resume")

    def test_paused_elsewhere(self) -> None:
        """The pause of another node is shown with its effect here."""
        seen = with_node(
            cluster(3), holder(2), says(DataKind.HOLDS, member_ref(2), paused=True)
        )
        report = cluster_report(Situation(seen, THREE), {})
        self.assertIn(
            "paused on n2: no members are changed, nothing is restored, and no old"
            " snapshots are removed; the database is not defragmented, compacted early"
            " or repaired; to end the pause, run `e2d resume` there",
            " ".join(shown(evolve(serving_report(), cluster=report)).split()),
        )

    def test_born_paused(self) -> None:
        """A pause without an end is not shown with one."""
        pause = Pause(until_at=datetime.max.replace(tzinfo=UTC), by="recovery.observe")
        lines = shown(evolve(serving_report(), pause=pause)).splitlines()
        self.assertEqual(
            lines[1], "paused    until you run `e2d resume`, by recovery.observe"
        )

    def test_warning(self) -> None:
        """A warning of a known-bad version follows the headline, wrapped."""
        warning = (
            "etcd 3.5.2 can corrupt data when it crashes under load: upgrade to 3.5.16"
            " or later"
        )
        report = evolve(serving_report(), warnings=coded(Code.CONFIGURATION, warning))
        lines = status_lines(received(report))
        self.assertEqual(
            [(line.text, line.tone) for line in lines[1:3]],
            [
                (
                    "warning   E2D-W33: etcd 3.5.2 can corrupt data when it crashes"
                    " under load:",
                    Tone.CAUTION,
                ),
                ("          upgrade to 3.5.16 or later", Tone.CAUTION),
            ],
        )

    def test_failure_first(self) -> None:
        """It comes before a warning about a setting."""
        warnings = coded(Code.CONFIGURATION, "a") + coded(Code.HOOK, "b")
        status = received(evolve(serving_report(), warnings=warnings))
        self.assertEqual(
            [each.text for each in status_lines(status)[:2]],
            ["serving: b; no backups", "warning   E2D-W33: a"],
        )

    def test_full(self) -> None:
        """A full database serves reads only: the verdict says so, and what to do."""
        report = serving_report()
        alarms = (("8e9e05c52164694d", "NOSPACE"),)
        plan = evolve(
            report.plan,
            kind="wait",
            code="E2D-W12",
            reason="etcd takes no writes (alarm NOSPACE)",
            remedy="make room",
        )
        cluster = evolve(report.cluster, alarms=alarms)
        report = evolve(report, cluster=cluster, plan=plan)
        lines = shown(report).splitlines()
        self.assertEqual(
            [*lines[:2], lines[-1]],
            [
                "serving, but (E2D-W12): etcd takes no writes (alarm NOSPACE);"
                " no backups",
                "do:       make room",
                "see:      e2d explain E2D-W12",
            ],
        )
        self.assertEqual(status_lines(received(report))[0].tone, Tone.BAD)
        self.assertIn("alarms    NOSPACE on n1", lines)
        self.assertIn(
            "stop      not safe to stop this node: etcd raised an alarm", lines
        )

    def test_serving_and_halted(self) -> None:
        """A halt is in the verdict even while etcd serves."""
        report = serving_report()
        plan = evolve(
            report.plan, kind="halt", code="E2D-H10", reason="gone", remedy="save"
        )
        self.assertEqual(
            shown(evolve(report, plan=plan)).splitlines()[:3],
            [
                "serving, but halted (E2D-H10): gone; no backups",
                "do:       save",
                "then:     nothing happens until the cause is removed",
            ],
        )

    def test_denied(self) -> None:
        """If etcd denies access, that is said instead of a lost quorum."""
        report = serving_report()
        cluster = evolve(
            report.cluster,
            members=None,
            alarms=None,
            denied="etcdserver: user name is empty",
            list_denied=True,
        )
        plan = evolve(report.plan, code="E2D-W11", reason="denied", remedy="set it")
        lines = shown(evolve(report, cluster=cluster, plan=plan)).splitlines()
        self.assertEqual(
            lines[:2],
            ["serving, but (E2D-W11): denied; no backups", "do:       set it"],
        )
        self.assertIn(
            "members   not known: etcd refused to list them: etcdserver: user name is"
            " empty",
            lines,
        )

    def test_corrupt(self) -> None:
        """An etcd with corrupt data does not serve."""
        report = serving_report()
        cluster = evolve(report.cluster, alarms=(("8e9e05c52164694d", "CORRUPT"),))
        plan = evolve(
            report.plan, kind="halt", code="E2D-H11", reason="differs", remedy="save"
        )
        self.assertEqual(
            first(evolve(report, cluster=cluster, plan=plan)),
            "NOT serving, halted (E2D-H11): differs",
        )

    def test_escapes(self) -> None:
        """Control characters in names are removed."""
        report = serving_report()
        node = evolve(report.node, name="n1\x1b[2J\n")
        self.assertNotIn("\x1b", shown(evolve(report, node=node)))

    def test_tones(self) -> None:
        """Serving with backups is good, failing bad, and starting neither."""
        verdicts = [
            status_lines(received(report))[0].tone
            for report in (HEALTHY, failed_report(), starting_report())
        ]
        self.assertEqual(verdicts, [Tone.GOOD, Tone.BAD, Tone.CAUTION])
