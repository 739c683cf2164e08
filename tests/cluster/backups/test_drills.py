"""Tests of `e2d.cluster.backups.drills`, and of the record of drills in etcd."""

from __future__ import annotations

import json
from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups.drills import drill_view
from e2d.cluster.etcd_keys import (
    DRILL,
    DrillReason,
    DrillRecord,
    encode_drill,
    read_keys,
)
from tests.cluster.builders import WELL, cluster

STORED = (
    b'{"after": "0badf00d", "ended_at": "2026-02-01T00:00:00+00:00", "generation": 1,'
    b' "number": 7, "problem": "on n1: why", "skipped": null, "verified": "00c0ffee",'
    b' "verified_at": "2026-01-31T00:00:00+00:00"}'
)


class DrillTests(SynchronousTestCase):
    """`drill_view`, `encode_drill`."""

    def test_leader(self) -> None:
        """A leader may drill only if it is the only voter."""
        self.assertTrue(drill_view(cluster(leader=1)).leads_others)
        self.assertFalse(drill_view(cluster(leader=2)).leads_others)
        self.assertFalse(drill_view(WELL).leads_others)

    def test_released(self) -> None:
        """The stored form keeps its fields."""
        record = read_keys([(DRILL, STORED)]).drill
        self.assertEqual(record.verified_at, datetime(2026, 1, 31, tzinfo=UTC))
        again = json.loads(encode_drill(record))
        added = {"copy_problem": None, "time_percent": None, "keys_compared": None}
        added |= {"failed_without_etcd": False}
        self.assertEqual(again, json.loads(STORED) | added)
        self.assertEqual(read_keys([(DRILL, encode_drill(record))]).drill, record)

    def test_problem_of_the_copy(self) -> None:
        """It is recorded as the problem too, unless the main store has its own."""
        copy, store = DrillReason("on n1: the copy"), DrillReason("on n1: the store")
        for store_problem, line in ((None, copy.line), (store, store.line)):
            record = DrillRecord(
                generation=1, store_problem=store_problem, copy_problem=copy
            )
            stored = encode_drill(record)
            self.assertEqual(json.loads(stored)["problem"], line)
            self.assertEqual(read_keys([(DRILL, stored)]).drill, record)

    def test_kind_of_reason(self) -> None:
        """Numbers do not make another kind of reason, but another node does."""
        kind = DrillReason("on n1: only 3 MiB are free").kind
        self.assertEqual(DrillReason("on n1: only 2 MiB are free").kind, kind)
        self.assertNotEqual(DrillReason("on n2: only 3 MiB are free").kind, kind)

    def test_older_reasons(self) -> None:
        """The words of a reason count only if the record lacks the field."""
        stored = json.loads(STORED) | {
            "problem": "on n1: verifying the backup without etcd: it is damaged",
        }
        old = read_keys([(DRILL, json.dumps(stored).encode())]).drill
        self.assertIs(old.failed_without_etcd, True)
        stored |= {"failed_without_etcd": False}
        new = read_keys([(DRILL, json.dumps(stored).encode())]).drill
        self.assertIs(new.failed_without_etcd, False)

    def test_strange_time(self) -> None:
        """A time that makes no sense is not known."""
        for time in [1, "x", "2026-01-01", "0001-01-01T00:00:00+10:00"]:
            value = json.dumps(json.loads(STORED) | {"ended_at": time}).encode()
            self.assertIsNone(read_keys([(DRILL, value)]).drill.ended_at)
