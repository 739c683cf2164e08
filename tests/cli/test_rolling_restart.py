"""What ``e2d restart --rolling`` makes of the statuses that it reads."""

from __future__ import annotations

import click

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.rendering import Document
from e2d.cli.rolling_restart import RestartProgress


def status(state: str, **fields: object) -> Document:
    """Of a node that serves, during the second order."""
    usual = {
        "order": 2,
        "reason": "why",
        "restarting": None,
        "restarted": [],
        "skipped": [],
    }
    return {
        "etcd": {"state": "serving"},
        "plan": {"kind": "content", "reason": "all is well"},
        "restart": {"state": state, **usual, **fields},
    }


class ProgressTests(SynchronousTestCase):
    """`RestartProgress`."""

    def setUp(self) -> None:
        """Follow the second order."""
        self.lines: list[str] = []
        self.progress = RestartProgress(2, 0.0, self.lines.append)

    def failure(self, seen: Document | None, now: float = 1.0) -> str:
        """The line that the command ends with."""
        return str(
            self.assertRaises(click.ClickException, self.progress.is_done, seen, now)
        )

    def test_earlier_order(self) -> None:
        """That the order before is done says nothing of this one."""
        self.assertFalse(self.progress.is_done(status("done", order=1), 1.0))
        self.assertTrue(self.progress.is_done(status("done"), 2.0))

    def test_no_progress(self) -> None:
        """The time limit counts from the last news, which is shown once."""
        seen = status("running", restarting="n2")
        self.assertFalse(self.progress.is_done(seen, 100.0))
        self.assertFalse(self.progress.is_done(seen, 220.0))
        self.assertIn("why; the order stands", self.failure(seen, 221.0))
        self.assertEqual(self.lines, ["n2 is restarting"])

    def test_no_daemon(self) -> None:
        """A daemon that is gone is waited for, but not for ever."""
        self.assertFalse(self.progress.is_done(None, 120.0))
        self.assertIn("does not answer", self.failure(None, 121.0))

    def test_needs_a_person(self) -> None:
        """The command does not wait for what only a person can mend."""
        self.assertIn("why; the order stands", self.failure(status("blocked")))
        self.assertIn("given up: why", self.failure(status("ended")))

    def test_skipped(self) -> None:
        """It is no success if a member was left out."""
        self.assertIn("but n3", self.failure(status("done", skipped=["n3"])))
