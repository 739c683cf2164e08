"""Tests of `e2d.convergence.reporter`: what features add to the status."""

from attrs import evolve

from zope.interface.verify import verifyObject

from e2d.interfaces import IFeature
from e2d.status.report import DiscoveryReport
from e2d.status.warnings import WarningCode, coded
from e2d.tap.feature import Feature
from tests.convergence.one_node import NodeCase

FOUND = DiscoveryReport(
    source="a file", problem=None, refused=False, age_seconds=1.0, instances={}
)


class Finding(Feature):
    """Has a part of the status, and a warning."""

    def report(self, report):
        """Add the part."""
        return evolve(report, discovery=FOUND)

    def warnings(self):
        """One, since None is none."""
        return coded(WarningCode.DISCOVERY, "it is slow", None)


class FeatureTests(NodeCase):
    """The reporter knows no feature by name."""

    def test_adds_parts_and_warnings(self) -> None:
        """Also before the first turn. A later feature does not undo them."""
        node = self.node()
        node.features += [Finding(()), Feature(())]
        report = node.view.report()
        self.assertEqual(report.discovery, FOUND)
        self.assertEqual(list(map(str, report.warnings)), ["E2D-W41: it is slow"])

    def test_base(self) -> None:
        """A feature need only override what it has."""
        self.assertTrue(verifyObject(IFeature, Feature(())))
