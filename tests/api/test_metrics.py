"""Tests of `e2d.api.metrics`, through HTTP."""

from __future__ import annotations

from attrs import evolve

from e2d.model.codes import Code
from e2d.status.report import SpaceReport
from e2d.status.warnings import coded
from simulation.fake_daemon import starting_report
from tests.api.reads import ReadsCase


class MetricsTests(ReadsCase):
    """What HTTP tells of a daemon, in numbers."""

    def test_metrics_denied(self) -> None:
        """It is a metric of its own; without an answer there is none."""
        self.assertEqual(self.sample("e2d_etcd_denied"), "0.0")
        self.deny()
        self.assertEqual(self.sample("e2d_etcd_denied"), "1.0")
        self.daemon.current = starting_report()
        self.assertIsNone(self.sample("e2d_etcd_denied"))

    def test_metrics(self) -> None:
        """The metrics tell revision, members, leader and loop."""
        self.assertEqual(self.sample("e2d_etcd_revision"), "12.0")
        self.assertEqual(self.sample('e2d_etcd_members{role="voter"}'), "1.0")
        self.assertEqual(self.sample('e2d_etcd_members{role="learner"}'), "0.0")
        self.assertEqual(self.sample("e2d_etcd_has_leader"), "1.0")
        self.assertEqual(self.sample("e2d_etcd_ready"), "1.0")
        self.assertEqual(self.sample("e2d_loop_turns_total"), "27.0")
        self.assertEqual(
            self.sample("e2d_loop_last_success_timestamp_seconds"), "1.767323044e+09"
        )
        self.assertEqual(
            self.sample('e2d_build_info{etcd_version="3.5.16",version="0.1.0"}'), "1.0"
        )

    def test_metrics_child_state(self) -> None:
        """One state of the child is 1, the others are 0."""
        self.daemon.current = starting_report()
        self.assertEqual(self.sample('e2d_etcd_child_state{state="starting"}'), "1.0")
        self.assertEqual(self.sample('e2d_etcd_child_state{state="serving"}'), "0.0")
        self.assertEqual(self.sample('e2d_plan_code{code="E2D-W01"}'), "1.0")
        self.assertEqual(self.sample('e2d_plan_code{code="E2D-H01"}'), "0.0")

    def test_metrics_unknown(self) -> None:
        """What is not known has no sample: an alert does not take it for zero."""
        self.daemon.current = starting_report()
        self.assertIsNone(self.sample("e2d_etcd_revision"))
        self.assertIsNone(self.sample('e2d_etcd_members{role="voter"}'))

    def test_metrics_space(self) -> None:
        """The counters begin at 0; the quota and the disk appear once known."""
        self.daemon.current = starting_report()
        self.assertEqual(self.sample('e2d_defrags_total{method="online"}'), "0.0")
        self.assertEqual(self.sample('e2d_defrags_total{method="offline"}'), "0.0")
        self.assertIsNone(self.sample("e2d_disk_free_bytes"))
        space = SpaceReport(quota_bytes=9, disk_free_bytes=0, defragmenting=True)
        self.daemon.current = evolve(starting_report(), space=space)
        self.assertEqual(self.sample("e2d_etcd_quota_bytes"), "9.0")
        self.assertEqual(self.sample("e2d_disk_free_bytes"), "0.0")
        self.assertEqual(self.sample("e2d_defrag_running"), "1.0")

    def test_metrics_alarm(self) -> None:
        """A raised alarm names its member."""
        self.alarm("NOSPACE")
        name = 'e2d_etcd_alarm{alarm="NOSPACE",member_id="8e9e05c52164694d"}'
        self.assertEqual(self.sample(name), "1.0")

    def test_metrics_warning_codes(self) -> None:
        """A code has one sample, however many warnings have it."""
        warnings = tuple(coded(Code.BACKUP, "late", "blind"))
        self.daemon.current = evolve(starting_report(), warnings=warnings)
        self.assertEqual(self.get("/metrics").body.count(b"e2d_warning_code{"), 1)
        self.assertEqual(self.sample('e2d_warning_code{code="E2D-W38"}'), "1.0")

    def test_metrics_process(self) -> None:
        """The process's own memory is among the metrics."""
        self.assertIsNotNone(self.sample("process_resident_memory_bytes"))

    def test_accept_that_is_no_text(self) -> None:
        """Whatever bytes a header has, the answer is the page."""
        self.assertEqual(self.get("/metrics", "\xff\xfe").code, 200)

    def test_metrics_content_type(self) -> None:
        """Prometheus gets its text form, and OpenMetrics if it asks for it."""
        plain = self.get("/metrics").headers["content-type"]
        self.assertTrue(plain.startswith("text/plain"), plain)
        accept = "application/openmetrics-text; version=1.0.0"
        response = self.get("/metrics", accept)
        self.assertIn("openmetrics", response.headers["content-type"])
        self.assertTrue(response.body.endswith(b"# EOF\n"))
