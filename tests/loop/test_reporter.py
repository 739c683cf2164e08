"""Tests of `e2d.loop.reporter`: what features add to the status."""

from attrs import define, evolve

from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs
from zope.interface.verify import verifyObject

from e2d.advice import Advice, Command
from e2d.interfaces import IFeature
from e2d.model import GossipMember
from e2d.model.codes import Code
from e2d.status.document import status_of
from e2d.status.findings import findings_of
from e2d.status.report import DiscoveryReport
from e2d.status.warnings import StatusWarning, coded
from e2d.support.tree import Feature
from simulation.membership import MemoryMembership
from tests.loop.nodes import NodesCase
from tests.loop.one_node import NodeCase
from tests.options import slow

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
        return coded(Code.DISCOVERY, "it is slow", None)


@define(kw_only=True)
class Warns(Feature):
    """Has the warning that it is given."""

    warning: StatusWarning

    def warnings(self):
        """That one."""
        return [self.warning]


class FeatureTests(NodeCase):
    """The reporter knows no feature by name."""

    def test_adds_parts_and_warnings(self) -> None:
        """Also before the first turn. A later feature does not undo them."""
        node = self.node()
        node.features += [Finding(), Feature()]
        report = node.view.report()
        self.assertEqual(report.discovery, FOUND)
        self.assertEqual(list(map(str, report.warnings)), ["E2D-W41: it is slow"])

    def test_logged_once(self) -> None:
        """A scarce resource is logged when it begins, and not as its figures change."""
        node = self.node()
        with capturedLogs() as events:
            for text in ("81 of 100", "82 of 100"):
                warning = StatusWarning(Code.RUNNING_OUT, text)
                node.features[:] = [Warns(warning=warning)]
                node.view.report()
        self.assertEqual([event["text"] for event in events], ["81 of 100"])

    def test_failure_of_etcd(self) -> None:
        """It does not have the code of a setting."""
        view = self.node().view
        self.patch(type(view._server), "warnings", lambda _: ("not applied",))
        self.patch(type(view._server), "failures", lambda _: ("hangs",))
        said = list(map(str, view.report().warnings))
        self.assertEqual(said, ["E2D-W34: not applied", "E2D-W57: hangs"])

    def test_newest_first(self) -> None:
        """A failure does not become new when its text changes."""
        node = self.node()
        node.features.append(Finding())
        node.view.report()
        node.clock.advance(5)
        node.features[:] = [
            Warns(warning=StatusWarning(Code.DISCOVERY, "old")),
            Warns(warning=StatusWarning(Code.HOOK, "new")),
        ]
        self.assertEqual([e.text for e in node.view.summary().details], ["new", "old"])

    def test_second_failure(self) -> None:
        """It has its own time, though it has the code of an older one."""
        node = self.node()
        node.features.append(Finding())
        node.view.report()
        node.clock.advance(5)
        node.features.insert(0, Warns(warning=StatusWarning(Code.DISCOVERY, "new")))
        new, old = node.view.report().warnings
        self.assertEqual((new.since - old.since).total_seconds(), 5)

    def test_remedy_names_configuration(self) -> None:
        """Its command can be copied, also from the page of another node."""
        node, save = self.node(), Advice("run ", Command("e2d snapshot save"))
        lost = StatusWarning(Code.BACKUP, "lost", remedy=save)
        node.features.append(Warns(warning=lost))
        own = evolve(node.view.report().node, config="/my e2d.yaml")
        (warning,) = evolve(node.view, node=own).summary().details
        self.assertEqual(warning.remedy, "run `e2d snapshot save -c '/my e2d.yaml'`")

    def test_base(self) -> None:
        """A feature need only override what it has."""
        self.assertTrue(verifyObject(IFeature, Feature()))


@slow
class DataKindTests(NodesCase):
    """The status has the state of the data directory in a word."""

    def test_member(self) -> None:
        """A member holds data."""
        first, *_ = self.form()
        self.assertEqual(status_of(self.nodes[first].view.report()).data_kind, "holds")


@slow
class OldReleaseTests(NodesCase):
    """The ring has a node of e2d 1.5."""

    def test_fault(self) -> None:
        """It is a fault until that node is upgraded."""
        first, _, old = self.form()
        versions = {self.nodes[old].membership: "1.5.0"}
        claim = MemoryMembership.claim

        def with_version(node: MemoryMembership) -> GossipMember:
            member, version = claim(node), versions.get(node, "1.6.0")
            return evolve(member, meta=evolve(member.meta, e2d_version=version))

        def has_fault() -> bool:
            self.ring.changed()
            self.run_for(10)
            status = status_of(self.nodes[first].view.report())
            faults = (one for one in findings_of(status) if one.is_fault)
            return any(one.has_code(Code.OLD_RELEASE) for one in faults)

        self.patch(MemoryMembership, "claim", with_version)
        self.assertTrue(has_fault())
        versions.clear()
        self.assertFalse(has_fault())


class Broken(Feature):
    """Has a defect."""

    def warnings(self):
        """Fail."""
        raise ZeroDivisionError


class SummaryTests(NodeCase):
    """What the other nodes hear of the status."""

    def gossiping(self, *features):
        """A node that has run for a minute."""
        node = self.node(gossips=True)
        node.features += features
        node.loop.summarize_with(node.view.summary)
        node.run()
        node.clock.pump([0.5] * 120)
        return node

    def heard(self, node):
        """Its last summary."""
        return node.service._announced.state.summary

    def test_announced(self) -> None:
        """With the warnings of its features."""
        summary = self.heard(self.gossiping(Finding()))
        self.assertEqual(summary.warnings, ("E2D-W41: it is slow",))

    def test_defect(self) -> None:
        """Etcd is looked after all the same, and the defect is logged once."""
        node = self.gossiping(Broken())
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)
        self.assertEqual((node.step_runner.starts, self.heard(node)), (1, None))

    def test_shares_report(self) -> None:
        """The report for a turn's events serves one summary."""
        node = self.gossiping()
        node.view.turn_report()
        node.features.append(Finding())
        self.assertEqual(node.view.summary().warnings, ())
        self.assertEqual(node.view.summary().warnings, ("E2D-W41: it is slow",))

    def test_stuck(self) -> None:
        """The others hear of a turn that does not end."""
        node, stuck = self.gossiping(), Deferred()
        self.patch(type(node.observer), "observe", lambda *_: stuck)
        node.clock.pump([5] * 30)
        self.assertRegex(self.heard(node).warnings[0], "^E2D-W45: ")
        stuck.callback(node.loop.last_situation().observation)
