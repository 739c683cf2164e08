"""Tests of `e2d.cluster.diagnosis.causes`: an error outranks a guess."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.failure import Cause, Failure
from e2d.advice.problem import Problem
from e2d.cluster.diagnosis.causes import (
    explain_by_failure,
    member_report,
    own_problems,
    targets,
)
from e2d.cluster.observation import Failures
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.model import (
    Address,
    GossipState,
    Lost,
    NameClash,
    Starting,
    StoreAnswer,
    StoreState,
)
from e2d.model.codes import Code
from tests.cluster.builders import (
    PENDING,
    SERVING,
    THREE,
    cluster,
    failed,
    holder,
    lasting,
    member,
    member_id,
    membership,
    mute,
    name,
    node,
    status,
    step,
    unreached,
    voter_list,
    with_member,
    with_node,
    without_node,
)
from tests.cluster.restores import POLICY, store

SEED = Address("10.0.0.2", 7980)


def failure(cause, target="n2"):
    """A failed connection."""
    return Failure(action="connect to", target=target, cause=cause)


def without_quorum(*, heard, **failures):
    """Node 1 has had no quorum for 20 s. Gossip may still show the other nodes."""
    seen = evolve(cluster(3), members=None, keys=None, voter_list=voter_list(1, 2, 3))
    seen = evolve(seen, status=status(1, leader=None))
    if not heard:
        seen = without_node(without_node(seen, 2), 3)
    return lasting(evolve(seen, failures=Failures(**failures)), 20)


def remedy(cause, *, heard):
    """The advice without a quorum, if a member's port fails for this cause."""
    seen = without_quorum(heard=heard, members={member_id(2): failure(cause)})
    said = step(seen, THREE)
    assert said.code is Code.NO_QUORUM
    assert said.reason.endswith(str(failure(cause)))
    return said.remedy


class WaitTests(SynchronousTestCase):
    """A node waits or halts."""

    def test_machine_runs(self):
        """If gossip hears the member's node, a timeout is a firewall, and no loss."""
        advice = remedy(Cause.TIMED_OUT, heard=True)
        self.assertEqual(advice, failure(Cause.TIMED_OUT).remedy)

    def test_machine_may_be_gone(self):
        """The errors that a lost machine causes never hide the way to recover."""
        for cause in (Cause.TIMED_OUT, Cause.NO_ROUTE, Cause.NAME_NOT_FOUND):
            self.assertRegex(remedy(cause, heard=False), "Otherwise, .*e2d recover")
        self.assertRegex(remedy(Cause.REFUSED, heard=False), "^start the other members")

    def test_behind_nat(self):
        """Without a quorum, the node does not try its own advertised address."""
        *_, own = targets(Situation(without_quorum(heard=False), THREE))
        self.assertEqual((own.is_local, own.peer_urls, own.client_urls), (True, (), ()))

    def test_unrelated_seed(self):
        """Its error does not hide the way to recover."""
        errors = {SEED: failure(Cause.NO_PERMISSION)}
        said = step(without_quorum(heard=False, gossip=errors), THREE)
        self.assertIn("e2d recover", said.remedy)

    def test_countdown(self):
        """The command that stops an automatic restore is never dropped."""
        seen = without_quorum(heard=False, gossip={SEED: failure(Cause.CANNOT_DECRYPT)})
        due = Wait(code=Code.RESTORE_DUE, reason="in 10 s", remedy="run it now")
        said = explain_by_failure(due, Situation(seen, THREE))
        self.assertRegex(said.remedy, "^give all nodes .*`e2d recover --stop`$")

    def test_own_address(self):
        """Its loss explains every other error."""
        lost = failure(Cause.NO_SUCH_ADDRESS, "10.0.0.1")
        others = {member_id(2): failure(Cause.NO_ROUTE)}
        said = step(without_quorum(heard=False, address=lost, members=others), THREE)
        self.assertEqual(said.remedy, lost.remedy)

    def test_other_key(self):
        """An empty node that cannot decrypt its peers advises no restore."""

        def said(cause):
            failures = Failures(gossip={SEED: failure(cause)})
            seen = evolve(PENDING, store=store(2, 3, 4), failures=failures)
            return step(lasting(seen, 60.0, POLICY), POLICY)

        self.assertIn("e2d recover", said(Cause.TIMED_OUT).remedy)
        self.assertEqual(said(Cause.CANNOT_DECRYPT).code, said(Cause.TIMED_OUT).code)
        self.assertRegex(said(Cause.CANNOT_DECRYPT).remedy, "^give all nodes the same")

    def test_before_the_first_error(self):
        """No restore is advised until the seeds have answered or failed."""
        seen = evolve(PENDING, data=Lost(), unreached_seeds=(SEED,))
        seen = evolve(seen, listening_since=seen.now - 1)
        self.assertRegex(step(seen, THREE).remedy, "^wait a few seconds")
        refused = Failures(gossip={SEED: failure(Cause.REFUSED)})
        self.assertIn("recover", step(evolve(seen, failures=refused), THREE).remedy)

    def test_stopped(self):
        """Only the process that runs now counts."""
        seen = evolve(cluster(3), status=None, members=None, keys=None)
        stopped = evolve(seen, failures=Failures(stopped=SERVING.pid))
        self.assertIn(f"kill -CONT {SERVING.pid}", step(stopped, THREE).remedy)
        former = evolve(seen, failures=Failures(stopped=SERVING.pid + 1))
        self.assertNotIn("SIGSTOP", step(former, THREE).reason)

    def test_just_restarted(self):
        """An error from before etcd's start does not explain that start."""
        errors = {member_id(2): failure(Cause.REFUSED)}
        seen = evolve(without_quorum(heard=True, members=errors), status=None)

        def reason(seconds):
            child = Starting(pid=77, since=seen.now - seconds)
            return step(evolve(seen, child=child), THREE).reason

        self.assertNotIn("refused", reason(0))
        self.assertIn("refused", reason(20))

    def test_slow_start(self):
        """A peer that is down is named, but its address is not doubted."""
        errors = {member_id(2): failure(Cause.REFUSED)}
        seen = evolve(without_quorum(heard=True, members=errors), status=None)
        said = step(evolve(seen, child=Starting(pid=77, since=seen.now - 20)), THREE)
        self.assertIn("refused", said.reason)
        self.assertNotIn(failure(Cause.REFUSED).remedy, said.remedy or "")

    def test_copied_data(self):
        """A node with this one's name comes before etcd's own guess."""
        seen = evolve(cluster(3), child=failed(), status=None, members=None, keys=None)
        clash = NameClash(
            name=name(1), held=holder(1).address, claimed=SEED, ours=True, last=seen.now
        )
        said = step(evolve(seen, clashes=(clash,)), THREE)
        self.assertRegex(said.reason, "^the node at 10.0.0.2:7980 .* a copy .*in use$")
        self.assertRegex(said.remedy, "^if this is the copy.* Otherwise, free it$")

    def test_password(self):
        """The remedy names the file, and no restart."""
        login = Failure(
            action="log in as", target="root", cause=Cause.WRONG_PASSWORD, setting="/pw"
        )
        seen = evolve(cluster(3), denied="no", failures=Failures(login=login))
        self.assertEqual(step(seen, THREE).remedy, "put the current password into /pw")
        unread = evolve(seen, password_error="cannot read /pw")
        self.assertIn("cannot read /pw", step(unread, THREE).reason)

    def test_unreadable_store(self):
        """A node that has lost its data also says why it cannot read the backups."""
        unclear = StoreAnswer(StoreState.UNCLEAR, problem=Problem("403", "grant it"))
        seen = evolve(PENDING, store=unclear, listening_since=None)
        lost = Halt(code=Code.LOST, reason="the data is gone", remedy="restore it")
        said = explain_by_failure(lost, Situation(seen, THREE))
        self.assertRegex(said.reason, "^the data is gone.*403$")
        self.assertRegex(said.remedy, "^restore it.*grant it$")


class ServingTests(SynchronousTestCase):
    """A node has a quorum."""

    def report(self, seen, **failures):
        """The report of member 2."""
        members = membership(evolve(seen, failures=Failures(**failures)))
        return member_report(members.find(member_id(2)), members)

    def test_checks_only_symptoms(self):
        """Etcd logs each connection, so a healthy cluster gets none."""
        self.assertEqual(targets(Situation(cluster(3), THREE)), ())
        (target,) = targets(Situation(unreached(cluster(3), 2), THREE))
        self.assertEqual((target.name, target.is_silent), ("n2", True))

    def test_checks_the_new_address(self):
        """Without a quorum, a voter is checked where its node says that it is."""
        known = voter_list(1, 2)
        old = evolve(known.voters[1], peer_urls=("http://10.0.0.99:2380",))
        seen = evolve(
            without_quorum(heard=True), voter_list=evolve(known, voters=(old,))
        )
        (target,) = targets(Situation(seen, THREE))
        self.assertEqual(target.peer_urls, ("http://10.0.0.2:2380",))

    def test_member(self):
        """An error is shown only while the member does not answer."""
        errors = {member_id(2): failure(Cause.TIMED_OUT)}
        self.assertIsNone(self.report(cluster(3), members=errors).problem)
        report = self.report(unreached(cluster(3), 2), members=errors)
        self.assertEqual(
            report.problem.text, "cannot connect to n2: the request timed out"
        )
        self.assertIn("firewall", report.problem.remedy)

    def test_moved(self):
        """The error at an address that the member has left is not shown."""
        errors = {member_id(2): failure(Cause.NO_ROUTE)}
        old = evolve(member(2), peer_urls=("http://10.0.0.99:2380",))
        report = self.report(with_member(unreached(cluster(3), 2), old), members=errors)
        self.assertRegex(
            report.problem.text, "moved to http://10.0.0.2:2380.*10.0.0.99"
        )
        self.assertRegex(report.problem.remedy, "^wait")
        self.assertIsNone(self.report(with_member(cluster(3), old)).problem)

    def test_moved_in_gossip(self):
        """Nor is that of its old gossip address, where another node hangs up."""
        new = Address("10.0.0.9", 7980)
        clash = NameClash(name=name(2), held=SEED, claimed=new, ours=False, last=0.0)
        seen = with_node(cluster(3), evolve(holder(2), gossip_state=GossipState.DEAD))
        errors = {SEED: failure(Cause.HANGS_UP)}
        self.assertIn("gossip.label", self.report(seen, gossip=errors).problem.remedy)
        report = self.report(evolve(seen, clashes=(clash,)), gossip=errors)
        self.assertIn("to 10.0.0.9:7980", report.problem.text)
        self.assertRegex(report.problem.remedy, "^wait")

    def test_copy_has_its_name(self):
        """A member's e2d is not heard while a copy without data has its name."""
        new = Address("10.0.0.9", 7980)
        clash = NameClash(name=name(2), held=SEED, claimed=new, ours=False, last=0.0)
        report = self.report(evolve(with_node(cluster(3), node(2)), clashes=(clash,)))
        self.assertIn("both use the name n2", report.problem.text)
        self.assertIn("10.0.0.2:7980 is a copy", report.problem.remedy)

    def test_pod_is_down(self):
        """Its name leaves DNS, which is no reason to correct it."""
        errors = {member_id(2): failure(Cause.NAME_NOT_FOUND)}
        seen = unreached(cluster(3), 2)
        self.assertIn(
            "correct the name", self.report(seen, members=errors).problem.remedy
        )
        self.assertIsNone(
            self.report(without_node(seen, 2), members=errors).problem.remedy
        )

    def test_member_without_gossip(self):
        """The error that says most is shown for a node that gossip has never seen."""
        errors = {
            Address("10.0.0.9", 7980): failure(Cause.REFUSED),
            holder(2).address: failure(Cause.CANNOT_DECRYPT),
        }
        report = self.report(without_node(cluster(3), 2), gossip=errors)
        self.assertIn("cannot be decrypted", report.problem.text)

    def test_nobody_reaches_this_node(self):
        """It does not call itself healthy, with or without an error of its own."""

        def problems(error, seconds=10):
            seen = evolve(
                mute(cluster(3), 1), failures=Failures(members={member_id(1): error})
            )
            return list(own_problems(membership(lasting(seen, seconds))))

        (own,) = problems(failure(Cause.NAME_NOT_FOUND))
        self.assertRegex(own.text, "^this member does not answer n2, n3; .*not resolve")
        (own,) = problems(None)
        self.assertIn("on n2", own.remedy)
        self.assertEqual(problems(None, seconds=9), [])
