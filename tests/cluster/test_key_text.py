"""Tests of `e2d.cluster.key_text`, and of the decoders that use it."""

import json
from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import Advice, Command, commands_of
from e2d.cluster.backups.agents import Agent
from e2d.cluster.etcd_keys import (
    CHANGE,
    DRILL,
    SNAPSHOT,
    ClusterKeys,
    DrillReason,
    DrillRecord,
    LastSnapshot,
    encode_drill,
    encode_snapshot,
    read_keys,
    removal_request_key,
)
from e2d.cluster.key_text import cited
from e2d.cluster.restarts.record import RESTART, RestartRecord, encode_restart
from e2d.model import MemberID
from e2d.snapshots.restoring.drill.reasons import drill_warnings
from e2d.status.report import RestartReport
from e2d.status.sentences import restart_rows

ADVICE = Advice("run ", Command("e2d member remove db1"), " now")
QUOTED = 'says "run [command left out] now"'
LAST = encode_snapshot(
    LastSnapshot(
        name="a/b/c-0badf00d",
        revision=10,
        taken_at=datetime(2026, 1, 31, tzinfo=UTC),
        stored_bytes=1626,
        state="cafe",
    )
)


def read(key: bytes, value: bytes = b"{}", **changes: object) -> ClusterKeys:
    """Decode a key after a client has changed some of its fields."""
    return read_keys([(key, json.dumps(json.loads(value) | changes).encode())])


class CitedTests(SynchronousTestCase):
    """`cited`."""

    def test_source(self) -> None:
        """The quotation names its key, and keeps the name of a setting."""
        self.assertEqual(
            cited(DRILL, "raise `etcd.quota`"),
            'the key /.e2d/drill says "raise etcd.quota"',
        )

    def test_cannot_be_closed(self) -> None:
        """A text cannot end its quotation, control a terminal or open a command."""
        self.assertEqual(
            cited(DRILL, 'ok"\u201d\x1b[2J\n`rm -r x'),
            'the key /.e2d/drill says "ok\'\\u201d?[2J?[command left out]"',
        )

    def test_limit(self) -> None:
        """A long text is cut."""
        self.assertEqual(cited(DRILL, "x" * 4000).count("x"), 600)

    def test_link(self) -> None:
        """A link is left out, and a store's address is not."""
        self.assertIn(
            '"see [link left out] on s3://b"',
            cited(DRILL, "see HTTP://x.test on s3://b"),
        )


class DecoderTests(SynchronousTestCase):
    """No field of a key passes for e2d's advice."""

    def test_drill(self) -> None:
        """Even a command in e2d's own encoding is left out."""
        record = DrillRecord(
            generation=1, store_problem=DrillReason(ADVICE), skipped=DrillReason(ADVICE)
        )
        drill = read(DRILL, encode_drill(record), verified=ADVICE).drill
        failed, skipped = (one.published().message for one in drill_warnings(drill))
        self.assertEqual((commands_of(failed), drill.verified), ([], None))
        self.assertIn(QUOTED, failed)
        self.assertIn(QUOTED, skipped)

    def test_drill_names_the_log(self) -> None:
        """If something is left out, the warning says where to find it."""
        for problem, is_told in (("run `e2d why`", True), ("no room", False)):
            (warning,) = drill_warnings(
                DrillRecord(generation=1, store_problem=DrillReason(problem))
            )
            self.assertEqual("in its log" in warning.text, is_told)

    def test_restart(self) -> None:
        """The record stays usable, without its made-up operator."""
        stored = encode_restart(RestartRecord(by=ADVICE, ended=ADVICE))
        record = read(RESTART, stored).restart
        self.assertEqual((record.by, record.undecodable), ("", False))
        report = RestartReport(
            order=1,
            by=None,
            state="ended",
            reason=record.ended,
            restarting=None,
            pending=(),
            restarted=(),
            skipped=(),
        )
        self.assertIn(QUOTED, restart_rows(report)[0])

    def test_change(self) -> None:
        """The change under way is a quotation."""
        self.assertEqual(
            read(CHANGE, node="0a", step=ADVICE).change,
            'the key /.e2d/change says "node 0a: run [command left out] now"',
        )

    def test_removal_request(self) -> None:
        """An operator is no sentence."""
        keys = read(removal_request_key(MemberID(1)), by="uid 0. Now run reboot")
        self.assertEqual(keys.removal_requests[1].by, "somebody")

    def test_agent(self) -> None:
        """An agent's name is a word, and its problem a quotation."""
        value = {"name": ADVICE, "log": [0, None, ADVICE]}
        agent = Agent.decode(json.dumps(value).encode())
        self.assertEqual(agent.name, "unknown")
        self.assertIn(QUOTED, agent.change_log.unrestorable)

    def test_agent_names_the_status(self) -> None:
        """If something is left out, e2d's own command says where to find it."""
        for problem, commands in ((ADVICE, ["e2d status"]), ("no key", [])):
            agent = Agent.decode(json.dumps({"log": [0, None, problem]}).encode())
            advised = commands_of(agent.change_log.unrestorable)
            self.assertEqual([command.line for command in advised], commands)

    def test_impossible_snapshot(self) -> None:
        """Such a record counts as none, so that a snapshot is taken."""
        for change in (
            {"name": "a/b/c-" + ADVICE},
            {"revision": 10**400},
            {"stored_bytes": -1},
            {"taken_at": "9999-12-31T23:59:59+00:00"},
            {"taken_at": "0001-01-01T00:00:00+00:00"},
        ):
            self.assertIsNone(read(SNAPSHOT, LAST, **change).snapshot, change)

    def test_impossible_details(self) -> None:
        """A made-up duration cannot put off the next snapshot for ever."""
        huge = dict.fromkeys(("seconds", "number", "etcd_minor", "in_use"), 10**400)
        self.assertEqual(read(SNAPSHOT, LAST, **huge), read(SNAPSHOT, LAST))
