"""Tests of `e2d.cluster.trust.tls_migration`."""

from __future__ import annotations

from collections.abc import Callable
from itertools import product

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.trust.tls_migration import MemberStage, next_action, stage_refusal
from e2d.model import EtcdMember, EtcdRole, MemberID
from e2d.model.tls_stage import TLSStage
from tests.simulation.changed import load_changed

PLAINTEXT, ACCEPT, PREFER, TLS = TLSStage
FIRST = MemberID(1)


def listed(*stages: TLSStage) -> list[EtcdMember]:
    """The member list of nodes at these stages."""
    return [
        EtcdMember(
            member_id=MemberID(number),
            name=f"n{number}",
            role=EtcdRole.VOTER,
            peer_urls=(f"{stage.scheme}://n{number}:2380",),
            client_urls=tuple(
                f"{scheme}://n{number}:2379"
                for scheme in (("http", "https") if stage.is_mixed else (stage.scheme,))
            ),
        )
        for number, stage in enumerate(stages, 1)
    ]


def misjudged(refusal: Callable[..., str | None]) -> list[object]:
    """Changes in a connected cluster that are allowed and split it, or reversed."""

    def connected(*stages: TLSStage) -> bool:
        apart = ({PLAINTEXT, PREFER}, {PLAINTEXT, TLS}, {ACCEPT, TLS})
        return not any(pair <= set(stages) for pair in apart)

    return [
        (wanted, own, others)
        for wanted, own, *others in product(TLSStage, repeat=4)
        if connected(own, *others)
        and connected(wanted, *others)
        != (refusal(wanted, FIRST, listed(own, *others)) is None)
    ]


class RefusalTests(SynchronousTestCase):
    """Which stage a member may start at."""

    def test_every_change(self) -> None:
        """Exactly those are refused that would cut a member off."""
        self.assertEqual(misjudged(stage_refusal), [])

    def test_mutant(self) -> None:
        """That test notices if a stage may be skipped."""
        name = "cluster.trust.tls_migration"
        edit = (name, "wanted) > 1", "wanted) > 2")
        mutant = load_changed("skips a stage", [name], [edit], [name])[name]
        self.assertNotEqual(misjudged(mutant.stage_refusal), [])

    def test_remedy(self) -> None:
        """It names who is behind, and the stage that is due."""
        found = stage_refusal(TLS, FIRST, listed(PREFER, PREFER, ACCEPT))
        self.assertRegex(found or "", r"from n3 \(accept\);.* certs.migration: prefer")

    def test_alone(self) -> None:
        """A single member may change at any time."""
        self.assertIsNone(stage_refusal(TLS, FIRST, listed(PLAINTEXT)))

    def test_as_before(self) -> None:
        """No list keeps a member from starting as it ran."""
        self.assertIsNone(stage_refusal(TLS, FIRST, listed(TLS, PLAINTEXT)))

    def test_catching_up(self) -> None:
        """A new member starts although its log ends before the switch."""
        early = listed(PLAINTEXT, PLAINTEXT)
        self.assertIsNone(stage_refusal(TLS, MemberID(4), early))

    def test_unstarted(self) -> None:
        """A member that never started has no stage."""
        own, other = listed(ACCEPT, ACCEPT)
        members = [own, evolve(other, client_urls=())]
        self.assertIsNone(stage_refusal(PREFER, FIRST, members))


N1 = MemberStage(name="n1", member_id="a1", stage=PREFER)
N2 = MemberStage(name="n2", member_id="a2", stage=ACCEPT)


class NextActionTests(SynchronousTestCase):
    """What the operator is told."""

    def test_lowest_first(self) -> None:
        """The member that is behind is next."""
        line = "on n2, set certs.migration: prefer, and restart e2d"
        self.assertEqual(next_action([N1, N2]), ("configure", "n2", line))

    def test_clients(self) -> None:
        """Clients move before plaintext is closed."""
        self.assertIn("move all clients", next_action([N1])[2])

    def test_wait(self) -> None:
        """Nobody is to stop while another is down, or not listed at its URL."""
        down, moved = evolve(N1, serves=False), evolve(N1, url_outdated=True)
        self.assertEqual(next_action([down, N2])[:2], ("wait", "n1"))
        self.assertEqual(next_action([moved, N2])[:2], ("wait", "n1"))

    def test_learner(self) -> None:
        """It has to join again."""
        learner = evolve(N2, learner=True, url_outdated=True)
        self.assertIn("etcdctl member remove a2", next_action([N1, learner])[2])
