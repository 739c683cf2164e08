"""Tests of `e2d.loop.node_control`: an operator's commands."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import ConfigurationRefused
from e2d.model import AddressDrift, InitialState, Pause, Starting
from tests.loop.one_node import ALONE, START, NodeCase, OneNode


class BornPausedTests(NodeCase):
    """``recovery.observe``."""

    def test_resume(self) -> None:
        """What ends is the pause that the node was born with."""
        node = self.node(evolve(ALONE, starts_paused=True))
        node.run()
        ended = self.successResultOf(
            Deferred.fromCoroutine(node.control.resume("uid 0"))
        )
        assert ended is not None
        self.assertEqual((ended.by, ended.until_at.year), ("recovery.observe", 9999))
        node.turn()
        self.assertEqual(len(node.server.started), 1)


class ControlTests(SynchronousTestCase):
    """What a person tells the daemon."""

    def test_restart_ends_what_was_decided_before(self) -> None:
        """Once etcd is stopped nobody is told that e2d halts for it."""
        node = OneNode()
        node.disk.write(node.holds)
        moved = AddressDrift(client_url="http://10.0.0.1:4001", peer_url=None)
        node.server.left_behind = Starting(pid=7, since=0.0, address_drift=moved)
        node.run()
        self.assertEqual(node.view.report().plan.code, "E2D-H12")
        self.assertEqual(node.view.report().child.client_url, "http://10.0.0.1:4001")
        self.successResultOf(Deferred.fromCoroutine(node.control.restart_etcd("uid 0")))
        self.assertEqual(node.view.report().plan.kind, "acting")
        self.successResultOf(node.service.stopService())

    def setUp(self) -> None:
        """A node, paused before its first turn."""
        self.node = OneNode()
        self.pause = Pause(until_at=START + timedelta(hours=1), by="uid 0", reason="r")
        self.node.disk.pause = self.pause
        self.node.run()
        self.addCleanup(self.node.service.stopService)

    def resume(self) -> Pause | None:
        """What is said to have been ended."""
        resuming = Deferred.fromCoroutine(self.node.control.resume("uid 0"))
        return self.successResultOf(resuming)

    def test_a_pause_founds_nothing(self) -> None:
        """It is on disk, so it holds from the first turn on, and is shown."""
        self.assertEqual(self.node.server.started, [])
        report = self.node.view.report()
        self.assertEqual((report.plan.code, report.pause), ("E2D-W07", self.pause))

    def test_resume_founds(self) -> None:
        """Resuming takes effect at once."""
        self.resume()
        self.node.turn()
        self.assertEqual(len(self.node.server.started), 1)
        self.assertIsNone(self.node.view.report().pause)

    def test_resume_tells_what_it_ended(self) -> None:
        """The pause that was in force; and none, once there is none."""
        self.assertEqual(self.resume(), self.pause)
        self.assertIsNone(self.resume())

    def test_resume_tells_of_a_pause_just_made(self) -> None:
        """Even of one that no turn has seen yet."""
        self.resume()
        fresh = Pause(until_at=START + timedelta(hours=2), by="uid 1000")
        self.successResultOf(Deferred.fromCoroutine(self.node.control.pause(fresh)))
        self.assertEqual(self.resume(), fresh)

    def test_resume_after_the_end(self) -> None:
        """A pause that was over by itself is not ended, and nothing is written."""
        self.node.clock.advance(3600.0)
        self.node.disk.full = "/d: disk full"
        self.assertIsNone(self.resume())

    def test_restart_stops_and_the_loop_starts(self) -> None:
        """A restart is a stop; the loop does the rest, on the data."""
        self.resume()
        self.node.turn()
        self.node.server.serve()
        self.node.turn()
        self.successResultOf(
            Deferred.fromCoroutine(self.node.control.restart_etcd("uid 0"))
        )
        self.node.turn()
        self.assertEqual(self.node.server.stops, 1)
        self.assertEqual(self.node.server.started[1].state, InitialState.EXISTING)

    def test_restart_refused(self) -> None:
        """An etcd that would not start again keeps running."""
        self.resume()
        self.node.turn()
        self.node.server.serve()
        self.node.server.would_fail = "it is too old"
        self.failureResultOf(self.node.control.restart_etcd("me"), ConfigurationRefused)
        self.assertEqual(self.node.server.stops, 0)

    def test_restart_forgives_failures(self) -> None:
        """After many failures a person need not wait for the backoff."""
        self.node.disk.write(self.node.holds)
        self.node.clock.advance(5.0)
        self.node.server.fail(retry_in=300.0, gave_up=True)
        self.node.turn()
        self.successResultOf(
            Deferred.fromCoroutine(self.node.control.restart_etcd("uid 0"))
        )
        self.node.turn()
        self.assertEqual(len(self.node.server.started), 2)
