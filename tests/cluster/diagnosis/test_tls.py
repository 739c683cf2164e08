"""Tests of `e2d.cluster.diagnosis.tls`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.diagnosis.tls import certificate_warnings, differs_in_tls
from e2d.cluster.observation import Observation
from e2d.cluster.planning import plan
from e2d.cluster.restarts.rules import restart_reasons
from e2d.cluster.restarts.steps import RestartReason
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RestartMember, UpdatePeerURL, Wait
from e2d.model import (
    CertificateFinding,
    ChildFailed,
    ChildProblem,
    Empty,
    ProblemKind,
    Starting,
    VoterList,
)
from e2d.model.codes import Code
from tests.cluster.builders import (
    ALONE,
    HOLDS,
    LOOK,
    NOW,
    ORIGINAL,
    PAUSE,
    SELF,
    THREE,
    WELL,
    change,
    cluster,
    code,
    lasting,
    member,
    member_ref,
    mute,
    node,
    step,
    url,
    voter_list,
    with_member,
    with_node,
)

EXPIRED = CertificateFinding(
    path="server.crt", problem="expired", remedy="replace it", stops=True
)
ENDS_SOON = evolve(EXPIRED, path="peer.crt", problem="expires soon", stops=False)
MISNAMED = evolve(EXPIRED, path="client.crt", problem="names nobody")

TOLD = Wait(code=Code.CERTIFICATE, reason="server.crt expired", remedy="replace it")

STARTING = evolve(LOOK, child=Starting(pid=7, since=NOW - 60.0), data_at_start=HOLDS)


def failed(kind: ProblemKind) -> Observation:
    """Etcd ended for a reason of this kind."""
    problem = ChildProblem(kind=kind, message="it ended", remedy="see why")
    child = ChildFailed(times=1, problem=problem, retry_at=NOW + 9.0, gave_up=False)
    return evolve(LOOK, child=child, data=HOLDS, certificates=(EXPIRED,))


class CertificateTests(SynchronousTestCase):
    """What a certificate that is refused is told as."""

    def test_etcd_that_never_answers(self) -> None:
        """It has not "been starting for 60 s": e2d is refused, or its peers are."""
        self.assertEqual(code(STARTING), Code.STARTING)
        self.assertEqual(step(evolve(STARTING, certificates=(EXPIRED,))), TOLD)

    def test_all_of_them(self) -> None:
        """Who mends one of two would be told of the other then."""
        found = step(evolve(STARTING, certificates=(EXPIRED, ENDS_SOON, MISNAMED)))
        assert isinstance(found, Wait)
        self.assertEqual(found.reason, "server.crt expired; client.crt names nobody")
        self.assertEqual(found.remedy, "replace it")

    def test_etcd_that_serves(self) -> None:
        """On connections that it has: it is said before they end."""
        self.assertEqual(step(evolve(WELL, certificates=(EXPIRED,))), TOLD)
        self.assertEqual(
            plan(Situation(evolve(WELL, certificates=(ENDS_SOON,)), ALONE)).steps, ()
        )

    def test_etcd_that_ended(self) -> None:
        """For that reason, or for another."""
        self.assertEqual(step(failed(ProblemKind.CERTIFICATE)), TOLD)
        self.assertEqual(code(failed(ProblemKind.PORT_IN_USE)), Code.BACKING_OFF)

    def test_beside_originals(self) -> None:
        """Where nothing is started because of originals, that is what is said."""
        seen = evolve(failed(ProblemKind.CERTIFICATE), data=Empty(), now=NOW + 60.0)
        seen = evolve(seen, gossip=(SELF, ORIGINAL), listening_since=NOW)
        mixed = evolve(ALONE, allows_originals=True)
        self.assertEqual(code(seen, mixed), Code.ORIGINALS)

    def test_what_can_be_done_is_done(self) -> None:
        """Who holds data starts: its certificate may be replaced meanwhile."""
        seen = evolve(LOOK, data=HOLDS, certificates=(EXPIRED,))
        self.assertIsInstance(step(seen), RestartMember)

    def test_warnings(self) -> None:
        """All that the plan does not say already."""
        seen = evolve(WELL, certificates=(EXPIRED, ENDS_SOON))
        soon = Problem("peer.crt expires soon", "replace it")
        self.assertEqual(certificate_warnings(seen, "E2D-W30"), [soon])
        told = [Problem("server.crt expired", "replace it"), soon]
        self.assertEqual(certificate_warnings(seen, None), told)


def secure(number: int) -> str:
    """A member's peer URL with TLS."""
    return url(number).replace("http:", "https:")


def with_tls(known: VoterList) -> VoterList:
    """All of them with TLS."""
    voters = [
        evolve(each, peer_urls=(secure(at),)) for at, each in enumerate(known.voters, 1)
    ]
    return evolve(known, voters=tuple(voters))


SWITCHED = evolve(THREE, peer_url=secure(1))
"""TLS was switched on here, in a cluster without."""


class MixedTests(SynchronousTestCase):
    """TLS on one side only."""

    def test_who_speaks_alone(self) -> None:
        """Most of the others are of the other kind; a node alone may change."""
        plain, tls = ("http://a:2380",), ("https://b:2380",)
        self.assertTrue(differs_in_tls("https://c:2380", [plain, plain]))
        self.assertTrue(differs_in_tls("http://c:2380", [tls]))
        self.assertFalse(differs_in_tls("http://c:2380", [plain, tls]))
        self.assertFalse(differs_in_tls("https://c:2380", []))
        self.assertFalse(differs_in_tls("https://c:2380", [()]))

    def test_while_others_serve(self) -> None:
        """The first node that was switched says so, and tells etcd's list nothing."""
        seen = evolve(cluster(3), voter_list=voter_list(1, 2, 3))
        found = step(seen, SWITCHED)
        assert isinstance(found, Wait)
        self.assertIs(found.code, Code.MIXED_TLS)
        self.assertIn(f"at {url(2)}, {url(3)}", found.reason)
        self.assertIn("remove caCert", found.remedy or "")

    def test_when_nobody_serves(self) -> None:
        """It is no address that changed, and no certificate."""
        seen = evolve(STARTING, voter_list=voter_list(1, 2, 3), certificates=(EXPIRED,))
        self.assertIs(code(seen, SWITCHED), Code.MIXED_TLS)

    def test_a_node_that_was_forgotten(self) -> None:
        """Its way is the other one."""
        seen = evolve(STARTING, voter_list=with_tls(voter_list(1, 2, 3)))
        found = step(seen, THREE)
        assert isinstance(found, Wait)
        self.assertIn("configure caCert", found.remedy or "")

    def test_a_cluster_with_tls(self) -> None:
        """All is well where all have it."""
        seen = evolve(STARTING, voter_list=with_tls(voter_list(1, 2, 3)))
        self.assertIs(code(seen, SWITCHED), Code.STARTING)

    def test_nobody_says_it_for_another(self) -> None:
        """Who acts does not take it for a new address either."""
        switched = node(3, data=member_ref(3))
        meta = evolve(switched.meta, peer_url=secure(3))  # type: ignore[type-var]
        seen = mute(with_node(cluster(3), evolve(switched, meta=meta)), 3)
        self.assertIsNone(change(lasting(seen, 30.0), THREE))


class SwitchingTests(SynchronousTestCase):
    """With ``certs.migration``."""

    def test_own_url(self) -> None:
        """The first member with TLS tells etcd of its new peer URL."""
        found = step(cluster(3), evolve(SWITCHED, switches_to_tls=True))
        assert isinstance(found, UpdatePeerURL)
        self.assertEqual(found.peer_url, secure(1))

    def test_paused(self) -> None:
        """A pause holds a new address back, but not the new scheme."""
        seen = evolve(cluster(3), pause=PAUSE)
        policy = evolve(SWITCHED, switches_to_tls=True)
        self.assertIsInstance(step(seen, policy), UpdatePeerURL)
        self.assertIsInstance(step(seen, evolve(policy, peer_url=secure(9))), Wait)

    def test_paused_at_second_spelling(self) -> None:
        """The scheme changes during a pause, but the spelling alone does not."""
        policy = evolve(SWITCHED, switches_to_tls=True)
        for scheme, kind in (("http", UpdatePeerURL), ("https", Wait)):
            own = evolve(member(1), peer_urls=(f"{scheme}://10.0.0.1:02380",))
            seen = evolve(with_member(cluster(3), own), pause=PAUSE)
            self.assertIsInstance(step(seen, policy), kind)

    def test_plaintext_refused(self) -> None:
        """An etcd that shuts plaintext clients out too early is restarted."""
        seen = Situation(evolve(cluster(3), refuses_plaintext=True), THREE)
        self.assertEqual(restart_reasons(seen), (RestartReason.REFUSES_PLAINTEXT,))

    def test_not_listed(self) -> None:
        """Without a quorum for that, it names the stage to go back to."""
        seen = evolve(STARTING, voter_list=voter_list(1, 2, 3))
        found = step(seen, evolve(SWITCHED, switches_to_tls=True))
        assert isinstance(found, Wait)
        self.assertIn("certs.migration: accept", found.remedy or "")

    def test_gossip_takes_no_tls_away(self) -> None:
        """A silent member stays listed with TLS, whatever its node announces."""
        third = evolve((cluster(3).members or ())[2], peer_urls=(secure(3),))
        seen = lasting(mute(with_member(cluster(3), third), 3), 30.0)
        self.assertIsNone(change(seen, evolve(THREE, switches_to_tls=True)))
