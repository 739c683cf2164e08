"""A daemon that ends by itself, with an exit code that shows the failure."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import E2D, TWISTD, Daemon, DaemonTestCase
from tests.harness.watching import is_running

REMOVED = (
    '{"level":"warn","msg":"the member has been permanently removed from the cluster"}'
)
"""What etcd says when it learns that it is a member no more."""


class EndingTests(DaemonTestCase):
    """``membership.onEviction: exit``."""

    def removed(self, etcd: EtcdLine, choice: str) -> tuple[Daemon, Path]:
        """A node whose etcd, once the file is there, says that it was removed."""
        node = self.daemon(etcd, membership={"onEviction": choice})
        told, program = node.root / "removed", node.root / "etcd"
        real, said = shlex.quote(etcd.binary("etcd")), shlex.quote(REMOVED)
        program.write_text(
            "#!/bin/sh\n"
            f'case $1 in --version|-version) exec {real} "$@";; esac\n'
            f'test -e {shlex.quote(str(told))} || exec {real} "$@"\n'
            f"echo {said} >&2\n"
            "exit 1\n"
        )
        program.chmod(0o755)
        node.configure(etcd={"binary": str(program)})
        return node, told

    def ends(self, program: Sequence[str]) -> None:
        """Its exit code is 1, the reason is in its log, and the data is untouched."""
        node, told = self.removed(newest(), "exit")
        node.start(program=program)
        node.wait_ready()
        (database,) = node.data.glob("member/snap/db")
        told.touch()
        node.kill_etcd()
        self.assertEqual(node.wait(), 1, node.log())
        self.assertIn("membership.onEviction is exit", node.log())
        self.assertTrue(database.exists())
        self.assertEqual(node.remains(), [])

    def test_run(self) -> None:
        """In the foreground."""
        self.ends((*E2D, "run"))

    def test_twistd(self) -> None:
        """Under twistd, which ends with 0 whatever its services say."""
        self.ends(TWISTD)

    def test_rejoin(self) -> None:
        """Told nothing, it stays and waits; what it held is set aside."""
        node, told = self.removed(newest(), "rejoin")
        node.serve()
        pid = node.running.pid
        told.touch()
        node.kill_etcd()
        node.wait_status("it waits", lambda status: status["plan"]["code"] == "E2D-H03")
        self.assertTrue(is_running(pid))
        self.assertEqual(list(node.data.glob("member")), [])
        self.assertEqual(len(list(node.data.glob("e2d/aside/*/member/snap/db"))), 1)
        self.assertEqual(node.stop(), 0)
