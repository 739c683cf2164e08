"""Tests of `e2d.etcd.refusals`. Those with a real etcd check the lines of its log."""

from __future__ import annotations

from datetime import timedelta

from twisted.internet.task import Clock
from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.log_lines import LogLevel, LogLine
from e2d.etcd.refusals import MAX_CLIENTS, Refusals
from tests.cluster.builders import NOON

EXPIRED = "x509: certificate has expired: a stranger's words"


class RefusalsTests(SynchronousTestCase):
    """Which refusals are news."""

    def setUp(self) -> None:
        """Nobody was refused yet."""
        self.clock, self.events = Clock(), []
        self.refusals = Refusals(
            self.clock,
            lambda: NOON + timedelta(seconds=self.clock.seconds()),
            log=Logger(observer=self.events.append),
        )

    def refuse(
        self, *pauses, hosts=("10.0.0.7",), port="client", error=EXPIRED
    ) -> list[str]:
        """Refuse all hosts after each pause, and return the warnings."""
        message = f"rejected connection on {port} endpoint"
        for number, pause in enumerate(pauses):
            self.clock.advance(pause)
            for host in hosts:
                fields = (("remote-addr", f"{host}:{4000 + number}"), ("error", error))
                line = LogLine(level=LogLevel.WARN, message=message, fields=fields)
                self.refusals.observe(line)
        return list(map(str, self.refusals.warnings()))

    def test_lasting(self) -> None:
        """The warning says who, since when, why and what to do."""
        [said] = self.refuse(0, 15, 15, hosts=["[fd00::7]"])
        self.assertRegex(said, " fd00::7 .*12:00:00.*12:00:30.*expired.*certs generate")
        self.assertNotIn("stranger", said)
        self.assertIn('--client-cn ""', said)

    def test_restart(self) -> None:
        """New files alone do not help a client that reads them only at its start."""
        [said] = self.refuse(0, 15, 15)
        self.assertRegex(said, "new certificate.*restart")

    def test_distrust(self) -> None:
        """A client that does not trust etcd needs the CA's file and a restart."""
        [said] = self.refuse(0, 15, 15, error="remote error: tls: bad certificate")
        self.assertRegex(said, "ca.crt.*restart")

    def test_not_valid_yet(self) -> None:
        """A new certificate would not help."""
        [said] = self.refuse(0, 15, 15, error=f"{EXPIRED} is before 2040")
        self.assertRegex(said, "not valid yet.*clocks")

    def test_newest(self) -> None:
        """Older strangers do not hide a client."""
        self.refuse(0, 15, 15, hosts=[f"[fd00::{n}]" for n in range(7)])
        [said] = self.refuse(0, 15, 15)
        self.assertRegex(said, "10.0.0.7 and 2 more .*etcd.log")

    def test_overflow(self) -> None:
        """A client that finds no room causes a warning, until it can be named."""
        self.refuse(0, hosts=[f"[fd00::{n}]" for n in range(MAX_CLIENTS)])
        [said] = self.refuse(0, 15, 15)
        self.assertRegex(said, "too many addresses.*etcd.log")
        [said] = self.refuse(270, 15, 15)
        self.assertIn("10.0.0.7", said)

    def test_brief(self) -> None:
        """A burst is no news."""
        self.assertEqual(self.refuse(*[1] * 30), [])

    def test_rare(self) -> None:
        """Neither are two attempts, or a scan that returns."""
        self.assertEqual(self.refuse(0, 300, 300, 60), [])

    def test_peer_port(self) -> None:
        """A member is no client."""
        self.assertEqual(self.refuse(0, 15, 15, port="peer"), [])

    def test_ends(self) -> None:
        """It outlasts gRPC's pauses, and is logged once each time that it begins."""
        self.assertTrue(self.refuse(*[144] * 10))
        self.assertEqual(self.refuse(300, hosts=()), [])
        self.assertTrue(self.refuse(0, 15, 15))
        self.assertEqual(len(self.events), 2)

    def test_flood(self) -> None:
        """It makes two warnings, is counted up to a limit, and displaces nobody."""
        self.refuse(0, 15, 15)
        said, _ = self.refuse(0, 15, 15, hosts=[f"[fd00::{n}]" for n in range(3000)])
        self.assertRegex(said, f"from 10.0.0.7, .* and {MAX_CLIENTS - 6} more")
        self.assertEqual(len(self.events), 2)
