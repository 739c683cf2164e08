"""Tests of `e2d.status.document`, as `e2d.status.json_form` writes and reads it."""

from __future__ import annotations

import json
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.status.document import Status, status_of
from e2d.status.json_form import from_json, to_json
from e2d.status.report import CopyReport
from simulation.fake_daemon import failed_report
from tests.status.samples import full_report, sent

FIXTURES = Path(__file__).parent.parent / "fixtures" / "status"


class StatusTests(SynchronousTestCase):
    """`Status`."""

    def test_round_trip(self) -> None:
        """A command reads what the daemon wrote."""
        full, failed = full_report(), failed_report()
        self.assertEqual(from_json(Status, sent(full)), status_of(full))
        self.assertEqual(from_json(Status, sent(failed)), status_of(failed))

    def test_problem(self) -> None:
        """A problem is one line in the JSON, with its remedy."""
        copy = CopyReport(store="s3://b", problem=Problem("403", "grant it"))
        document = to_json(copy)
        self.assertEqual(document["problem"], "403; grant it")
        self.assertEqual(to_json(from_json(CopyReport, document)), document)

    def test_only_for_the_log(self) -> None:
        """Fields that are marked so stay out of the JSON."""
        self.assertNotIn("usual_seconds", sent(full_report())["plan"])
        self.assertNotIn("sent", sent(full_report()))

    def test_last_release(self) -> None:
        """The status of a real daemon of 1.6 is read."""
        status = from_json(Status, json.loads((FIXTURES / "1.6.json").read_text()))
        self.assertEqual((status.node.name, status.ready), ("n3", True))

    def test_last_release_starting(self) -> None:
        """While it starts, or restarts etcd, a daemon of 1.6 sends this as null."""
        document = json.loads((FIXTURES / "1.6.json").read_text())
        document["plan"]["cancels_recovery"] = None
        self.assertFalse(from_json(Status, document).plan.cancels_recovery)

    def test_newer_daemon(self) -> None:
        """Unknown fields are ignored, at any depth."""
        document = sent(full_report())
        document["new"] = document["cluster"]["members"][0]["new"] = [1]
        self.assertEqual(from_json(Status, document), status_of(full_report()))

    def test_newer_rank(self) -> None:
        """A rank that is not known does not keep commands from reading the status."""
        document = sent(full_report())
        ring = document["gossip"]
        ring["members"][0]["rank"], ring["ranks"]["resting"] = "resting", 1
        self.assertEqual(to_json(from_json(Status, document)), document)

    def assert_refused(self, **changes: object) -> None:
        """A status with these fields is not read."""
        document = {**sent(full_report()), **changes}
        self.assertRaises(ValueError, from_json, Status, document)

    def test_wrong_form(self) -> None:
        """A missing field and a value of another type are the same error."""
        self.assert_refused(node={})
        self.assert_refused(node=None)
        self.assert_refused(ready=1)
        self.assert_refused(warnings="one")
        self.assert_refused(warnings=[{}])
        self.assert_refused(at="2026-01-02T03:04:05")
