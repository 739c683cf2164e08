"""Tests of `e2d.status.limits`."""

import re
from datetime import timedelta
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.model import CertificateExpiry
from e2d.model.codes import Code
from e2d.model.limits import Usage
from e2d.status.document import status_of
from e2d.status.findings import findings_of, listed
from e2d.status.limits import RESOURCES, LimitRule, certificate_usage
from e2d.status.report import SpaceReport
from e2d.status.warnings import coded
from tests.api.page.samples import HEALTHY
from tests.api.page.shown import beside


class RuleTests(SynchronousTestCase):
    """One rule warns of all rows."""

    def setUp(self) -> None:
        """Given a rule that has not warned yet."""
        self.rule = LimitRule()

    def warned(self, name, used=90, others=(), **space) -> str:
        """The warnings at this use of a limit of 100."""
        limits = (Usage(name, used, 100, "/d"),)
        report = evolve(HEALTHY, limits=limits, space=SpaceReport(**space))
        return "".join(map(str, self.rule.warnings(report, others)))

    def test_four_fifths(self) -> None:
        """The warning begins at 80 %, and ends below 75 %."""
        shown = [bool(self.warned("tasks", used)) for used in (79, 80, 75, 74, 79)]
        self.assertEqual(shown, [False, True, True, False, False])

    def test_text(self) -> None:
        """It has the resource, the place, the use, the limit and the remedy."""
        self.assertRegex(
            self.warned("disk_inodes"), "W75.*inodes at /d: 90 of 100.*delete"
        )

    def test_low_disk(self) -> None:
        """E2D-W47 takes over for a disk's last bytes, but not for its inodes."""
        self.assertTrue(self.warned("disk_bytes", disk_free_bytes=1 << 30))
        self.assertFalse(self.warned("disk_bytes", disk_free_bytes=0))
        self.assertTrue(self.warned("disk_inodes", disk_free_bytes=0))

    def test_quota(self) -> None:
        """Only an agent needs this warning of the quota, and only until the alarm."""
        self.assertTrue(self.warned("quota_bytes"))
        self.assertFalse(self.warned("quota_bytes", quota_bytes=100))
        self.assertFalse(self.warned("quota_bytes", others=coded(Code.NO_SPACE, "x")))
        nearly_full = coded(Code.NEARLY_FULL, "x")
        self.assertTrue(self.warned("quota_bytes", others=nearly_full))

    def test_append_only(self) -> None:
        """A store that denies removals has its own warning."""
        denied = coded(Code.APPEND_ONLY, "x")
        self.assertTrue(self.warned("checked_log_objects"))
        self.assertFalse(self.warned("checked_log_objects", others=denied))

    def test_certificates(self) -> None:
        """A certificate's time is a row, and its warning stays E2D-W42."""
        end = HEALTHY.at + timedelta(seconds=10)
        ca = CertificateExpiry(
            kind="ca", path="p", expires_at=end, lifetime_seconds=100
        )
        (usage,) = certificate_usage(evolve(HEALTHY, certificates=(ca,)))
        self.assertEqual(usage, Usage("ca_certificate_seconds", 90, 100, "p"))
        self.assertFalse(self.warned(usage.name))

    def test_other_node(self) -> None:
        """The status shows the warning of another node."""
        status = status_of(beside(HEALTHY, n2={"warnings": ("E2D-W75: x",)}))
        self.assertEqual([one.code for one in listed(findings_of(status))], ["E2D-W75"])

    def test_documented(self) -> None:
        """The manual has the same rows."""
        page = Path(__file__).parents[2] / "docs/reference/node/resources.rst"
        rows = re.findall(r"(?m)^``(\w+)``  ", page.read_text())
        self.assertEqual(rows, list(RESOURCES))
