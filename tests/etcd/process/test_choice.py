"""Tests of `e2d.etcd.process.choice` and `e2d.etcd.data.line`."""

from __future__ import annotations

import shutil
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.chart import chart_values
from e2d.config.sections.etcd import EtcdLine
from e2d.etcd.data.line import recorded_line
from e2d.etcd.data.member_files import read_member_files
from e2d.etcd.process.binary import Binary, LaunchFailed
from e2d.etcd.process.choice import BinaryChooser
from e2d.etcd.process.upgrades import PeerEtcd, next_line
from e2d.etcd.process.versions import LINES
from e2d.model import EtcdVersion, InitialState
from e2d.model.etcd import line_text
from tests.etcd.data.samples import FIXTURE
from tests.etcd.on_disk import at_once
from tests.etcd.samples import START, options, settings

BUNDLED = {(3, 5): "3.5", (3, 6): "3.6", (3, 7): "3.7"}
INSTALLED = {
    "3.5": EtcdVersion(3, 5, 33),
    "3.6": EtcdVersion(3, 6, 14),
    "3.7": EtcdVersion(3, 7, 4),
    "etcd": EtcdVersion(3, 4, 45),
}
EXISTING = evolve(
    START, state=InitialState.EXISTING, peers=(("n1", ""), ("n2", ""), ("n3", ""))
)
RECORD = FIXTURE.parents[1] / "released/line-1.json"


class Finder:
    """Finds the binaries of `INSTALLED`."""

    async def find(self, name):
        """The path is the name."""
        return Binary(path=name, version=INSTALLED[name])


def member(name, line, *, serves=True):
    """Another node with data."""
    return PeerEtcd(name, INSTALLED[line], True, serves)


class ChooserTests(SynchronousTestCase):
    """`BinaryChooser`, on real data."""

    def setUp(self):
        """An empty data directory."""
        self.data = Path(self.mktemp())
        self.record = self.data / "member/e2d-line.json"
        self.record.parent.mkdir(parents=True)

    def chooser(self, bundled=BUNDLED, **keys):
        """One with these keys of the section ``etcd``."""
        own = settings(data_dir=str(self.data), options=options(**keys))
        return BinaryChooser(Finder(), at_once, own, bundled)

    def give_data(self, line):
        """Write a member's data with this cluster version; its database."""
        unpacked = Path(self.mktemp())
        shutil.unpack_archive(FIXTURE, unpacked, filter="data")
        source = unpacked / "3.5/member"
        shutil.copytree(source, self.record.parent, dirs_exist_ok=True)
        database = self.data / "member/snap/db"
        version = b"clusterVersion" + line.encode()
        database.write_bytes(
            database.read_bytes().replace(b"clusterVersion3.5", version)
        )
        return str(database)

    def chosen(self, choice):
        """The name of the chosen binary."""
        return self.successResultOf(choice).path

    def refused(self, choice):
        """The message of the refusal."""
        return str(self.failureResultOf(choice, LaunchFailed).value)

    def restart(self, **keys):
        """The choice for a start that no operator has ordered."""
        return self.chooser(**keys).for_start(EXISTING, ())

    def test_configurable_lines(self):
        """``etcd.version`` takes each supported line."""
        self.assertEqual(list(EtcdLine), [line_text(line) for line in LINES])

    def test_new_cluster(self):
        """It gets ``etcd.version`` or the newest line, whatever was tried before."""
        shutil.copy(RECORD, self.record)
        self.assertEqual(self.chosen(self.chooser().for_start(START, ())), "3.7")
        configured = self.chooser(version="3.5")
        self.assertEqual(self.chosen(configured.for_start(START, ())), "3.5")

    def test_one_binary(self):
        """``etcd.binary`` wins, and so does PATH where nothing is bundled."""
        self.give_data("3.5")
        self.assertEqual(self.chosen(self.restart(binary="etcd")), "etcd")
        self.assertEqual(self.chosen(self.restart(bundled={})), "etcd")

    def test_data(self):
        """Data keeps its line, whatever is configured."""
        self.give_data("3.6")
        self.assertEqual(self.chosen(self.restart(version="3.7")), "3.6")
        self.assertEqual(self.chosen(self.restart(version="3.5")), "3.6")

    def test_line_from_path(self):
        """PATH serves a line that is not bundled, but never with another line."""
        self.give_data("3.4")
        self.assertEqual(self.chosen(self.restart()), "etcd")
        self.give_data("3.8")
        self.assertRegex(self.refused(self.restart()), "3.8 is needed.*has etcd 3.4")

    def test_newer_in_a_pod(self):
        """The refusal of data that is too new leads to the chart's value."""
        self.give_data("3.8")
        problem = self.failureResultOf(self.restart(), LaunchFailed).value.problem
        pod = "http://etcd-0.etcd-peers.shop.svc.cluster.local:2380"
        self.assertIn("image.tag", chart_values(problem.remedy, pod, problem.setting))

    def test_record(self):
        """A member that is ahead of its cluster stays there, but never lags behind."""
        shutil.copy(RECORD, self.record)
        self.give_data("3.5")
        self.assertEqual(self.chosen(self.restart()), "3.6")
        self.give_data("3.7")
        self.assertEqual(self.chosen(self.restart()), "3.7")

    def test_damaged_record(self):
        """The database decides."""
        self.give_data("3.5")
        self.record.write_text("{")
        self.assertEqual(self.chosen(self.restart()), "3.5")

    def test_record_is_no_data(self):
        """A first start that left only the record can be repeated."""
        self.successResultOf(self.chooser().record(str(self.data), (3, 6)))
        self.assertEqual(self.record.read_text(), RECORD.read_text())
        self.assertTrue(read_member_files(str(self.record.parent)).never_written)

    def test_record_without_bundle(self):
        """Such an install makes no record, and leaves none behind that is wrong."""
        plain = self.chooser(bundled={})
        self.successResultOf(plain.record(str(self.data), (3, 5)))
        self.assertFalse(self.record.exists())
        shutil.copy(RECORD, self.record)
        self.successResultOf(plain.record(str(self.data), (3, 5)))
        self.assertEqual(recorded_line(str(self.data)), (3, 5))

    def test_unknown_line(self):
        """It is not guessed."""
        self.give_data("3.0")
        self.assertIn("cannot tell", self.refused(self.restart()))
        self.assertIn("cannot tell", self.refused(self.restart(version="3.7")))

    def test_missing_database(self):
        """No line changes while the data cannot be checked."""
        shutil.copy(RECORD, self.record)
        Path(self.give_data("3.6")).unlink()
        for line in ((3, 5), (3, 7)):
            self.assertIn("missing", self.refused(self.chooser().for_upgrade(line, {})))

    def test_halted_member(self):
        """The etcd that a member refuses to start does not count for a new one."""
        peers = [member("n2", "3.6"), member("n3", "3.5", serves=False)]
        self.assertEqual(self.chosen(self.chooser().for_start(EXISTING, peers)), "3.6")

    def test_joining(self):
        """The oldest listed member decides. A removed member's node does not count."""
        peers = [member("n2", "3.7"), member("n3", "3.6"), member("removed", "3.5")]
        choice = self.chooser(version="3.7").for_start(EXISTING, peers)
        self.assertEqual(self.chosen(choice), "3.6")
        self.assertIn("cannot join", self.refused(self.restart(version="3.7")))

    def test_snapshot(self):
        """The sender's version counts only if the cluster had none yet."""
        chooser = self.chooser(version="3.7")
        choice = chooser.for_snapshot(self.give_data("3.0"), "3.5.16")
        self.assertEqual(self.chosen(choice), "3.5")
        choice = chooser.for_snapshot(self.give_data("3.6"), "3.7.4")
        self.assertEqual(self.chosen(choice), "3.6")

    def test_upgrade(self):
        """It goes one line up, once no member runs Debian's old 3.5."""
        self.give_data("3.5")
        upgrade = self.chooser().for_upgrade
        self.assertEqual(self.chosen(upgrade((3, 7), {"n2": INSTALLED["3.5"]})), "3.6")
        old = {"n2": INSTALLED["3.5"], "n3": EtcdVersion(3, 5, 16)}
        self.assertIn("n3 runs etcd 3.5.16", self.refused(upgrade((3, 7), old)))
        self.assertEqual(self.chosen(upgrade((3, 5), old)), "3.5")

    def test_warnings(self):
        """Each reason why ``etcd.version`` is not in effect has its advice."""

        def warned(**keys):
            return "".join(self.chooser(**keys).warnings(INSTALLED["3.5"]))

        self.assertEqual(warned() + warned(version="3.5"), "")
        self.assertIn("restart --rolling", warned(version="3.6"))
        self.assertIn("etcd.binary", warned(version="3.6", binary="etcd"))
        self.assertIn("PATH", warned(version="3.6", bundled={}))

    def test_mixed_lines(self):
        """A node whose own setting is met warns of members on other lines."""
        peers = [member("n2", "3.6"), member("n3", "3.7", serves=False)]
        chooser = self.chooser(version="3.6")
        self.assertEqual(chooser.warnings(EtcdVersion(3, 6, 1), peers), [])
        [warning] = chooser.warnings(INSTALLED["3.6"], [*peers, member("n4", "3.5")])
        self.assertIn("3.5.33 on n4", warning)


def reachable_lines(rule):
    """
    The lines of three members in each state that an upgrade to 3.7 can reach.

    Members restart in any order, and each database learns the cluster's version late.
    """
    found, waiting = set(), [(((3, 5), (3, 5)),) * 3]
    while waiting:
        state = waiting.pop()
        if state in found:
            continue
        found.add(state)
        oldest = min(line for line, _ in state)
        for at, (line, stored) in enumerate(state):
            moves = [(rule(line, stored, (3, 7)), stored), (line, oldest)]
            waiting += [(*state[:at], move, *state[at + 1 :]) for move in moves]
    return {frozenset(line[1] for line, _ in state) for state in found}


class NextLineTests(SynchronousTestCase):
    """`next_line`."""

    def test_any_order(self):
        """The goal is reached, and members are never two lines apart."""
        self.assertCountEqual(
            reachable_lines(next_line), [{5}, {5, 6}, {6}, {6, 7}, {7}]
        )

    def test_mutant(self):
        """The search finds the fault of a rule that ignores the cluster's version."""
        found = reachable_lines(lambda line, _, wanted: next_line(line, line, wanted))
        self.assertIn({5, 7}, found)

    def test_down(self):
        """A downgrade, too, goes one line at a time."""
        self.assertEqual(next_line((3, 7), (3, 6), (3, 5)), (3, 6))
