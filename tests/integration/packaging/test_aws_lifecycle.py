"""The branches of the script that completes Auto Scaling's hooks, on a fake clock."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.clouds.lifecycle import run_lifecycle

START = 1_000_000
DAY = 86400

E2D = r"""
exec >journal
date() {
    if [ "$1" = -d ]; then command date "$@"; else read -r t <clock; echo "$t"; fi
}
pass() { read -r t <clock; echo $((t + $1)) >clock; }
after() { read -r t <clock; [ "$t" -ge $((START + $1)) ]; }
sleep() { pass "$STEP"; ! after "$END" || exit 0; }
python3() { "$PYTHON" -S "$@"; }
holds() { false; }
accepts() { true; }
e2d() {
    case $1 in
    status) cat "$(node).json" ;;
    wait) holds "$3" ;;
    member) accepts && note "$2" "$3" ;;
    esac
}
"""

ENDING = {"target": "echo Terminated", "group": "echo 3 3 Terminating:Wait"}
ENDED = ["stop", "CONTINUE e2d-terminate"]
NOTICE = """echo '{"action": "terminate", "time": "1970-01-12T13:48:40Z"}'"""
"""Two minutes after `START`."""


def status(data="empty", member=None, size=None, **other):
    """The fields that the script reads; ``other`` is another node's summary."""
    return {
        "data": data,
        "jobs": [],
        "etcd": {"state": "serving" if member else "absent"},
        "cluster": {
            "member": member and {"role": "voter", "member_id": member},
            "size": size,
        },
        "other_nodes": [{"summary": {"warnings": [], **other}}] if other else [],
    }


NODES = {
    "alone": status(),
    "spare": status(ready=True),
    "invited": status("joining started", ready=True),
    "starting": {**status("in use", ready=True), "etcd": {"state": "starting"}},
    "restoring": status(ready=False),
    "paused": status(ready=True, pause={"by": "root"}),
    "halted": status(ready=True, warnings=["E2D-H14: two clusters"]),
    "voter": status("in use", "a1", 3, ready=True),
    "restored": status("in use", "b2", 3, ready=True),
    "single": status("in use", "a1", 1),
    "survivor": status("in use", "a1"),
    "removed": status("set aside", ready=True),
}


class LifecycleTestCase(SynchronousTestCase):
    """One instance, whose disk outlasts each run."""

    def setUp(self):
        """Write the clock and the statuses."""
        self.disk = Path(self.mktemp()).absolute()
        self.disk.mkdir()
        (self.disk / "clock").write_text(f"{START}\n")
        for name, document in NODES.items():
            (self.disk / f"{name}.json").write_text(json.dumps(document))

    def calls(self, *, step=400, end=1500, **bodies):
        """Run with these functions. Returns the calls but heartbeats; sets `at`."""
        text = "".join(f"{name}() {{ {body}; }}\n" for name, body in bodies.items())
        text += f"START={START} STEP={step} END={end}"
        environment = {"PATH": os.environ["PATH"], "PYTHON": sys.executable}
        found = run_lifecycle(self.disk, E2D + text, environment)
        self.at = {call: at - START for at, call in found}
        return [call for call in self.at if not call.startswith("heartbeat")]


class LaunchTests(LifecycleTestCase):
    """A new instance."""

    def assert_held(self, **bodies):
        """The hook gets heartbeats to the end, and no result."""
        self.assertEqual(self.calls(**bodies), [])
        self.assertEqual(self.at["heartbeat e2d-launch"], 1200)

    def test_joined(self):
        """A node that has joined counts, however long AWS fails."""
        calls = self.calls(node="echo spare", holds="true", aws_works="after 1200")
        self.assertEqual(calls, ["CONTINUE e2d-launch"])
        self.assertFalse((self.disk / "console").exists())

    def test_broken(self):
        """A node that cannot join a serving cluster is stopped and abandoned."""
        self.assertEqual(self.calls(node="echo spare"), ["stop", "ABANDON e2d-launch"])

    def test_console(self):
        """The console has the log and the status before e2d is stopped."""
        self.calls(node="echo spare", systemctl='[ "$1" = stop ] && cp console seen')
        seen = (self.disk / "seen").read_text()
        self.assertIn("journal of e2d\n", seen)
        self.assertIn(json.dumps(NODES["spare"]), seen)

    def test_console_with_either_release(self):
        """The console has the full status, which 1.6 prints without an option."""
        for e2d in (
            '[ "$*" = "status --full" ] && echo every section',
            '[ "$*" = status ] && echo every section',
        ):
            self.setUp()
            self.calls(node="echo none", e2d=e2d)
            console = (self.disk / "console").read_text()
            self.assertEqual(console.count("every section"), 1)

    def test_broken_console(self):
        """A console that cannot be written does not keep the instance."""
        (self.disk / "console").mkdir()
        self.assertEqual(self.calls(node="echo spare"), ["stop", "ABANDON e2d-launch"])

    def test_broken_after_invitation(self):
        """A node that began to join is abandoned, although it cannot ask etcd."""
        self.assertIn("ABANDON e2d-launch", self.calls(node="echo invited"))

    def test_cut_off(self):
        """A node that sees none of the instances in service is abandoned."""
        self.assertIn("ABANDON e2d-launch", self.calls(node="echo alone"))

    def test_no_daemon(self):
        """A node without e2d is abandoned, even in a new group."""
        calls = self.calls(node="echo none", group="echo 3 0 Pending:Wait")
        self.assertIn("ABANDON e2d-launch", calls)

    def test_others_hang(self):
        """A replacement lets AWS go on to the next hung instance, but not at once."""
        calls = self.calls(node="echo restoring", group="echo 3 2 Pending:Wait 0")
        self.assertEqual(calls, ["CONTINUE e2d-launch"])
        self.assertEqual(self.at["CONTINUE e2d-launch"], 800)

    def test_vacancy_in_refresh(self):
        """A vacancy that another launch fills does not let a refresh go on."""
        self.assert_held(node="echo restoring", group="echo 3 2 Pending:Wait 1")

    def test_broken_replacement(self):
        """A vacancy is no excuse if the cluster may serve, or e2d does not run."""
        for node in ("spare", "alone", "none"):
            self.setUp()
            calls = self.calls(node=f"echo {node}", group="echo 3 2 Pending:Wait 0")
            self.assertEqual(calls, ["stop", "ABANDON e2d-launch"])

    def test_broken_proxy(self):
        """A node that the balancer could not check is abandoned."""
        calls = self.calls(node="echo spare", holds="true", proxy="false")
        self.assertEqual(calls, ["stop", "ABANDON e2d-launch"])

    def test_endless_start(self):
        """An etcd gets an hour to start while the others serve."""
        self.calls(node="echo starting", step=900, end=5000)
        self.assertEqual(self.at.get("stop"), 3600)

    def test_journal(self):
        """A check that is repeated logs its reason, and no error."""
        self.calls(
            end=1,
            holds="echo Error: no quorum >&2; false",
        )
        journal = (self.disk / "journal").read_text()
        self.assertEqual(journal, "will check again: no quorum\n")

    def test_first(self):
        """The first node of a group waits."""
        self.assert_held(node="echo alone", group="echo 3 0 Pending:Wait")

    def test_restoring(self):
        """A node waits while the cluster does not serve."""
        self.assert_held(node="echo restoring")

    def test_paused(self):
        """A node waits for the end of a pause."""
        self.assert_held(node="echo paused")

    def test_halted(self):
        """A node waits for an operator."""
        self.assert_held(node="echo halted")

    def test_limit(self):
        """A needed node is kept before AWS's limit, which a reboot does not move."""
        bodies = {"node": "echo restoring", "group": "echo 3 0 Pending:Wait"}
        self.assertEqual(self.calls(step=DAY // 2, end=DAY, **bodies), [])
        self.assertEqual(self.calls(end=DAY + 500, **bodies), ["CONTINUE e2d-launch"])

    def test_limit_in_refresh(self):
        """The limit does not let a refresh go on."""
        calls = self.calls(step=DAY, end=3 * DAY, node="echo paused")
        self.assertEqual(calls, ["ABANDON e2d-launch"])
        self.assertIn("pause", (self.disk / "console").read_text())

    def test_reboot_in_service(self):
        """A node in service is never given up, even while AWS does not tell."""
        group = "after 1200 && echo 3 2 InService"
        self.assertEqual(self.calls(node="echo none", group=group), [])

    def test_scaled_to_zero(self):
        """A waiting node does not hold up an empty group."""
        calls = self.calls(node="echo restoring", group="echo 0 0 Pending:Wait")
        self.assertEqual(calls, ["stop", "ABANDON e2d-launch"])


class EndTests(LifecycleTestCase):
    """An instance is terminated."""

    def ending(self, **bodies):
        """The calls of a terminating instance."""
        return self.calls(**{**ENDING, **bodies})

    def test_handover(self):
        """A voter stops only after its replacement, even if its request is refused."""
        node = "after 800 && echo removed || echo voter"
        calls = self.ending(node=node, holds="true", accepts="after 400")
        self.assertEqual((calls, self.at["stop"]), (["replace a1", *ENDED], 800))

    def test_aws_fails(self):
        """The handover does not need AWS, and the hook is completed later."""
        node = "after 400 && echo removed || echo voter"
        calls = self.ending(node=node, holds="after 400", aws_works="after 1200")
        self.assertEqual((calls, self.at["stop"]), (["replace a1", *ENDED], 400))

    def test_reboot_after_stop(self):
        """A node that was stopped only completes the hook."""
        self.ending(node="echo spare", aws_works="false")
        (self.disk / "member").mkdir()
        self.assertEqual(self.ending(node="echo none"), ENDED)

    def test_survivor(self):
        """A member stays without quorum, and asks again after the restore."""
        node = (
            "after 1200 && echo restored ||"
            " { after 400 && echo survivor || echo voter; }"
        )
        self.assertEqual(self.ending(node=node), ["replace a1", "replace b2"])
        self.assertEqual(self.at["heartbeat e2d-terminate"], 1200)

    def test_only_data_without_daemon(self):
        """Data without a daemon is kept until most instances are in service."""
        (self.disk / "member").mkdir()
        group = "echo 3 0 Terminating:Wait"
        self.assertEqual(self.ending(node="echo none", group=group), [])
        self.assertEqual(self.ending(node="echo none", end=3000), ENDED)

    def test_no_successor(self):
        """A member serves until shortly before AWS's limit."""
        self.ending(node="echo voter", step=14400, end=DAY)
        self.assertEqual(self.at["stop"], 28800)

    def test_scaled_to_zero(self):
        """A handover ends when the group is emptied and the store has all writes."""
        self.ending(
            node="echo voter",
            group="after 400 && echo 0 0 None || echo 3 2 None",
            holds='[ "$1" = backed-up ] && after 800',
        )
        self.assertEqual(self.at["stop"], 800)

    def test_last_of_empty_group(self):
        """The last member of an empty group stops at once."""
        calls = self.ending(node="echo survivor", group="echo 0 0 None")
        self.assertEqual((calls, self.at["stop"]), (ENDED, 0))

    def test_smaller_group(self):
        """A member that gets no successor is removed."""
        calls = self.ending(node="echo voter", group="echo 1 1 Terminating:Wait")
        self.assertEqual(calls, ["remove a1"])

    def test_single_member(self):
        """The only member leaves its data to the backups."""
        calls = self.ending(node="echo single", holds='[ "$1" = backed-up ]')
        self.assertEqual(calls, ENDED)

    def test_spot_notice(self):
        """A member stops in time, although its commands hang."""
        self.calls(
            step=1,
            end=90,
            node="echo voter",
            group="echo 3 2 InService",
            notice=NOTICE,
            accepts='pass "$limit"',
            holds='pass "$limit"; false',
        )
        self.assertEqual(self.at, {"replace a1": 70, "stop": 80})

    def test_spot_notice_while_empty(self):
        """An empty node stops at once, and does not count."""
        calls = self.calls(node="echo spare", holds="true", notice=NOTICE)
        self.assertEqual((calls, self.at["stop"]), (["stop", "ABANDON e2d-launch"], 0))
