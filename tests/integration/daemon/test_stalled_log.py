"""The reader of the daemon's log stops reading."""

import contextlib
import os

from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import E2D, TWISTD, DaemonTestCase
from tests.harness.watching import until

SMALL_QUEUE = "import e2d.tap.log_stream as s; s.MAX_QUEUED_BYTES = 1000;"


class StalledLogTests(DaemonTestCase):
    """Both standard streams go to a pipe that is full."""

    def fill(self, pipe: int) -> None:
        """Leave no room in the pipe."""
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(pipe, b"\n")

    def survives(self, code: str, *arguments: str) -> None:
        """The daemon restarts etcd, warns, reports the loss later, and can stop."""
        node = self.daemon(newest(), EtcdLogLevel="info")
        os.mkfifo(node.root / "pipe")
        pipe = os.open(node.root / "pipe", os.O_RDWR | os.O_NONBLOCK)
        self.addCleanup(os.close, pipe)
        self.fill(pipe)
        shell = ("sh", "-c", 'exec "$@" >pipe 2>&1', "sh")
        node.start(program=(*shell, E2D[0], "-c", SMALL_QUEUE + code, *arguments))
        node.wait_ready()
        first = node.etcd_pid()
        node.kill_etcd()
        node.wait_status(
            "another etcd serves",
            lambda status: status["ready"] and status["etcd"]["pid"] != first,
        )
        self.assertIn("E2D-W76", node.e2d("status").out)
        read = bytearray()

        def has_count() -> bool:
            with contextlib.suppress(BlockingIOError):
                read.extend(os.read(pipe, 1 << 20))
            return b"Dropped " in read

        until("the log has the count", has_count)
        self.fill(pipe)
        self.assertEqual(node.stop(), 0)

    def test_run(self) -> None:
        """``e2d run`` logs to standard error."""
        self.survives("import e2d.__main__", "run")

    def test_twistd(self) -> None:
        """``twistd -n`` logs to standard output."""
        self.survives(*TWISTD[2:])
