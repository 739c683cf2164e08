"""Commands read the answers of other releases, and refuse malformed ones."""

from __future__ import annotations

import json
import subprocess
import tempfile
import threading

from tests.harness.cases import SynchronousTestCase
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.slow_daemon import ORDER, SlowDaemon
from tests.harness.watching import PATIENCE


def run(line: str, path: str, answer: object) -> subprocess.CompletedProcess[str]:
    """Run a command against a daemon that has this answer."""
    with tempfile.TemporaryDirectory() as directory:
        socket = f"{directory}/socket"
        with SlowDaemon(socket, "", {path: answer}) as daemon:
            threading.Thread(target=daemon.serve_forever, args=(0.05,)).start()
            words = [*E2D, *line.split(), "--socket", socket]
            try:
                return subprocess.run(
                    words, capture_output=True, text=True, timeout=PATIENCE, check=False
                )
            finally:
                daemon.shutdown()


class AnswerTests(SynchronousTestCase):
    """The daemon is another version."""

    def refused(self, line: str, path: str, answer: object) -> str:
        """The command fails in one line. Return its standard output."""
        done = run(line, path, answer)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, "^Error: the daemon's answer is not under.*$")
        return done.stdout

    def test_other_fields(self) -> None:
        """A preview may have more fields, and --json prints it as it was sent."""
        sent = {**ORDER, "later": 1}
        done = run("recover --dry-run --json", "/recover/preview", sent)
        self.assertEqual(json.loads(done.stdout), sent)

    def test_preview(self) -> None:
        """A preview has lines."""
        self.refused("recover --yes", "/recover/preview", {**ORDER, "preview": 5})

    def test_cancel(self) -> None:
        """A missing field does not mean that nothing was under way."""
        self.refused("restart --rolling --cancel", "/restart/cancel", {})

    def test_generated_key(self) -> None:
        """The key is printed all the same, because the nodes may be using it."""
        out = self.refused("gossip keys rotate --generate", "/gossip/keys/rotate", {})
        self.assertIn("the key itself", out)
