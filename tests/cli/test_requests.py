"""The options of the commands that change a cluster reach the daemon."""

from __future__ import annotations

import sys

from attrs import evolve
from click.testing import CliRunner

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import Advice, Command
from e2d.cli.backups import recover
from e2d.cli.daemon import access
from e2d.cli.daemon.client import DaemonClient
from e2d.cli.program import program
from e2d.cli.terminal import Failed
from e2d.status.document import status_of
from e2d.status.json_form import to_json
from simulation.network.reactor import MemoryDaemonReactor
from tests.cli.daemons import RECOVERY_PREVIEW
from tests.options import slow
from tests.status.samples import full_report

SAVE = "snapshot", None
RECOVERY = {"gone": [], "now": False, "stop": False}


class _Sent(Failed):
    """Ends a command at its first request that changes anything."""


@slow
class RequestTests(SynchronousTestCase):
    """A command is run until it asks a daemon with a snapshot store for a change."""

    def setUp(self) -> None:
        """Let the commands talk to this test."""
        alone = status_of(full_report())
        (first,) = alone.cluster.members
        members = first, evolve(first, name="n2", member_id="2")
        self.status = evolve(alone, cluster=evolve(alone.cluster, members=members))
        self.sent: list[tuple[str, object]] = []
        self.previews = {
            "defrag/preview": {"members": [], "no_space": False},
            "restart/preview": {"from": "3.5.37", "to": "3.5.37"},
            "scale/leaving": {"leaving": []},
            "certs/rotate/preview": to_json(self.status.ca_rotation),
            "recover/preview": dict(RECOVERY_PREVIEW),
        }
        found = "e2d.sock", to_json(self.status)
        self.patch(access, "find_daemon", lambda _candidates: found)
        self.patch(access, "run_with_reactor", self._complete)
        self.patch(DaemonClient, "status", self._status)
        self.patch(DaemonClient, "post", self._post)
        self.patch(DaemonClient, "save_changes", self._save)
        self.patch(recover, "_precautions", self._no_lines)

    def _complete(self, work):
        outcomes = []
        Deferred.fromCoroutine(work(MemoryDaemonReactor())).addBoth(outcomes.append)
        if isinstance(outcomes[0], Failure):
            outcomes[0].raiseException()
        return outcomes[0]

    async def _status(self):
        return self.status

    async def _post(self, route, body=None):
        if route in self.previews:
            return self.previews[route]
        self.sent.append((route, body or None))
        raise _Sent(route)

    async def _save(self, *, prune) -> None:
        self.assertTrue(prune)
        self.sent.append(SAVE)

    async def _no_lines(self, *_arguments):
        return []

    def requests(self, line: str, *, exit_code: int = _Sent.exit_code, typed=""):
        """The requests that a command line makes, except previews."""
        self.sent = []
        words = [*line.split(), "--socket", "e2d.sock"]
        done = CliRunner().invoke(program, words, typed, catch_exceptions=False)
        self.assertEqual(done.exit_code, exit_code, done.output)
        return self.sent

    def test_unconfirmed(self) -> None:
        """Without ``--yes`` or a terminal, nothing is changed."""
        for line in (
            "recover",
            "restart",
            "restart --rolling",
            "defrag",
            "member remove n1",
            "member replace n1",
            "scale 3",
            "gossip keys remove 0123abcd",
            "certs rotate trust",
            "certs rotate --abort",
        ):
            self.assertEqual(self.requests(line, exit_code=2), [], line)

    def test_dry_run(self) -> None:
        """With ``--dry-run`` nothing is changed, even with ``--yes``."""
        for line in (
            "recover",
            "recover --json",
            "recover --stop",
            "defrag",
            "certs rotate trust",
            "certs rotate --abort",
        ):
            self.assertEqual(self.requests(f"{line} --dry-run --yes", exit_code=0), [])

    def recovery(self, options: str):
        """The fields in which a request to recover differs from a plain one."""
        ((route, body),) = self.requests(f"recover {options}")
        self.assertEqual((route, body.pop("premise")), ("recover", "seen"))
        return {key: body[key] for key in body if body[key] != RECOVERY.get(key)}

    def test_recover(self) -> None:
        """Each option sets its own field, and the order names the confirmed preview."""
        self.assertEqual(self.recovery("--yes"), {})
        self.assertEqual(self.recovery("--yes --now"), {"now": True})
        self.assertEqual(self.recovery("--yes --keep n2"), {"keep": "n2"})
        gone = self.recovery("--yes --gone a,b --gone c")
        self.assertEqual(gone, {"gone": ["a", "b", "c"]})
        self.assertEqual(self.recovery("--stop"), {"stop": True})

    def test_refused_recovery(self) -> None:
        """A recovery is not ordered if its preview refuses it."""
        self.previews["recover/preview"]["refusal"] = "the cluster has quorum"
        self.assertEqual(self.requests("recover --yes"), [])

    def test_unnamed_voters(self) -> None:
        """The refusal ends with the typed command and ``--gone``, after a caution."""
        refusal = Advice("add ", Command("", "--gone", "n2,n3"))
        self.previews["recover/preview"]["refusal"] = refusal
        words = ["recover", "--keep", "n1", "--socket", "e2d.sock"]
        self.patch(sys, "argv", ["e2d", *words])
        *_, caution, last = CliRunner().invoke(program, words).stderr.splitlines()
        self.assertIn("never run again", caution)
        self.assertEqual(last, "  e2d recover --keep n1 --socket e2d.sock --gone n2,n3")

    def test_restart(self) -> None:
        """A restart comes after a snapshot, and only ``--rolling`` affects others."""
        self.assertEqual(self.requests("restart --yes"), [SAVE, ("restart", None)])
        rolling = self.requests("restart --rolling --yes")
        self.assertEqual(rolling, [SAVE, ("restart/rolling", None)])
        cancel = self.requests("restart --rolling --cancel")
        self.assertEqual(cancel, [("restart/cancel", None)])

    def test_defrag(self) -> None:
        """``--cancel`` orders no defragmentation."""
        self.assertEqual(self.requests("defrag --yes"), [("defrag", None)])
        self.assertEqual(self.requests("defrag --cancel"), [("defrag/cancel", None)])

    def test_members(self) -> None:
        """A removal comes after a snapshot, and ``--cancel`` removes nothing."""
        body = {"member": "n1"}
        removal = self.requests("member remove n1 --yes")
        self.assertEqual(removal, [SAVE, ("member/remove", body)])
        replacement = self.requests("member replace n1 --yes")
        self.assertEqual(replacement, [SAVE, ("member/replace", body)])
        cancel = self.requests("member remove n1 --cancel")
        self.assertEqual(cancel, [("member/cancel", body)])

    def test_scale(self) -> None:
        """A snapshot is saved only if members leave, which ``--remove`` chooses."""
        self.assertEqual(self.requests("scale 5 --yes"), [("scale", {"size": 5})])
        self.previews["scale/leaving"] = {"leaving": [{"name": "a", "member_id": "1"}]}
        self.assertEqual(
            self.requests("scale 1 --remove a --remove b --yes"),
            [SAVE, ("scale", {"size": 1, "remove": ["a", "b"]})],
        )

    def test_rotate_ca(self) -> None:
        """The steps that restart etcd come after a snapshot."""
        for words, step, saves in (
            ("trust", "trust", [SAVE]),
            ("issue", "issue", []),
            ("drop", "drop", [SAVE]),
            ("--abort", "old", []),
        ):
            sent = self.requests(f"certs rotate {words} --yes")
            self.assertEqual(sent, [*saves, ("certs/rotate", {"step": step})])

    def test_gossip_keys(self) -> None:
        """Each command has its own route, and sends the key or its name."""
        for line, route, body in (
            ("add --key-file -", "add", {"key": "new"}),
            ("rotate --key-file -", "rotate", {"key": "new"}),
            ("use 0123abcd", "use", {"name": "0123abcd"}),
            ("remove 0123abcd --yes", "remove", {"name": "0123abcd"}),
            ("abort", "abort", None),
        ):
            sent = self.requests(f"gossip keys {line}", typed="new\n")
            self.assertEqual(sent, [(f"gossip/keys/{route}", body)])

    def test_pause(self) -> None:
        """The length and the reason of a pause are sent."""
        self.assertEqual(
            self.requests("pause --for 90m --reason disk"),
            [("pause", {"seconds": 5400, "reason": "disk"})],
        )
        self.assertEqual(self.requests("resume"), [("resume", None)])
