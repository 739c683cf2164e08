"""What nodes and people say about recoveries is checked where it comes in."""

from __future__ import annotations

import contextlib
import json

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.request_parsing import BadRequest, parse_recovery
from e2d.cluster.recovery.commands import RecoveryCommand
from e2d.cluster.recovery.documents import (
    proposal_from_json,
    proposal_to_json,
    record_from_json,
    record_to_json,
    state_from_json,
    state_to_json,
)
from e2d.gossip.codec.peer_state import peer_state_values, read_peer_state
from e2d.model import (
    LogPosition,
    OrderKind,
    RecoveryOrder,
    RecoveryRecord,
    RecoveryState,
    RestorePhase,
    SurvivorSource,
)
from e2d.model.recovery import FailureCause
from tests.cluster.builders import CLUSTER_ID, LINEAGE, NOON, says
from tests.cluster.restores import NEW_CLUSTER, PROPOSAL, SOURCE

END = LogPosition(term=2, index=9)
ORDER = RecoveryOrder(
    order_id="0" * 32,
    kind=OrderKind.SNAPSHOT,
    serial=1,
    by="uid 0",
    until_at=NOON,
    generation=2,
    snapshot=SOURCE,
    lineage=LINEAGE,
    replaces=(NEW_CLUSTER,),
    gone=("n3",),
)
STATE = RecoveryState(
    record=RecoveryRecord(
        promises=(evolve(PROPOSAL, source=SurvivorSource(CLUSTER_ID, END)),),
        withdrawn=("1" * 32,),
        committed=PROPOSAL,
        phase=RestorePhase.COMPARE,
        order=ORDER,
    ),
    lineage=LINEAGE,
    last_entry=END,
    failures=1,
    problem="no space",
)
ODD = (None, True, -1, 1 << 70, 0.5, "", "a\nb", "x" * 999, [], [[]], {})


def damaged(value):
    """A document with each of its values replaced by each odd one."""
    yield from ODD
    if isinstance(value, dict):
        yield from (
            {**value, key: each} for key in value for each in damaged(value[key])
        )
    elif isinstance(value, list) and value:
        yield from ([each] for each in damaged(value[0]))


class StateTests(SynchronousTestCase):
    """What a node reports."""

    def test_instance_ids(self) -> None:
        """They are kept, and an older node's promise without them is the same."""
        instances = ((PROPOSAL.restorer.node_id, "i-1"),)
        document = proposal_to_json(evolve(PROPOSAL, instances=instances))
        self.assertIn('"instance_id": "i-1"', json.dumps(document["nodes"]))
        decoded = proposal_from_json(document)
        self.assertEqual((decoded, decoded.instances), (PROPOSAL, instances))

    def test_gossiped(self):
        """It arrives whole."""
        values = peer_state_values(evolve(says(), recovery=STATE))
        self.assertEqual(read_peer_state(values).recovery, STATE)

    def test_cause(self):
        """The cause of a failure arrives as values, whatever its text says."""
        cause = FailureCause(before_gap=("--revision", "5"), setting="e2d-version")
        failure = {"problem": "cannot read /a--key", "cause": cause}
        record = RecoveryRecord(order=evolve(ORDER, **failure))
        state = state_from_json(state_to_json(RecoveryState(record=record, **failure)))
        self.assertEqual((state.cause, state.record.order.cause), (cause, cause))

    def test_stored_order_without_cause(self):
        """An earlier release has stored only the text, and it is the same order."""
        order = evolve(ORDER, problem="run it with --unsigned")
        stored = record_to_json(RecoveryRecord(order=order))
        for name in ("commands", "lacks_key", "before_gap", "nearest"):
            del stored["order"][name]
        self.assertEqual(record_from_json(stored).order, order)
        self.assertEqual(evolve(order, cause=FailureCause(lacks_key=True)), order)

    def test_stop_for_twin(self):
        """Only its text marks a twin's order to stop, as 1.6 writes and reads it."""
        text = "a cluster with these nodes' addresses or disks was alive elsewhere"
        order = evolve(ORDER, kind=OrderKind.STOP, problem=text, saw_twin=True)
        stored = record_to_json(RecoveryRecord(order=order))
        self.assertEqual(record_from_json(stored).order, order)
        stored["order"]["problem"] = "no key"
        self.assertFalse(record_from_json(stored).order.saw_twin)

    def test_not_understood(self):
        """The rest of a report counts without it."""
        self.assertEqual(read_peer_state([*peer_state_values(says()), "{"]), says())

    def test_damaged(self):
        """A damaged state is refused, or is one that can be written again."""
        accepted = []
        for each in damaged(state_to_json(STATE)):
            with contextlib.suppress(ValueError):
                accepted.append(state_from_json(each))
        self.assertEqual(
            [state_from_json(state_to_json(s)) for s in accepted], accepted
        )


class RequestTests(SynchronousTestCase):
    """`parse_recovery`."""

    def test_parsed(self):
        """A request becomes a command."""
        body = json.dumps({"snapshot": SOURCE.name, "gone": ["n3"], "premise": "p"})
        command = RecoveryCommand(by="uid 0", snapshot=SOURCE, gone=("n3",))
        self.assertEqual(parse_recovery(body.encode(), "uid 0"), (command, "p"))

    def test_refused(self):
        """Wrong values are refused."""
        for body in (
            {"snapshot": "../x"},
            {"now": "yes"},
            {"gone": [1]},
            {"gone": ["n"] * 33},
            {"keep": "n1", "stop": True},
            {"lineage": "x"},
        ):
            self.assertRaises(BadRequest, parse_recovery, json.dumps(body).encode(), "")
