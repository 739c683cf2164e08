"""A program forks after it has used e2db. See Note [Forks] in `e2d.e2db.kv.forks`."""

from __future__ import annotations

from pathlib import Path
from textwrap import dedent
from unittest import skipIf

from e2d.rpc.channel import grpc
from tests.harness.e2db.database_users import ConcurrentTestCase
from tests.harness.e2db.databases import PATIENCE

_HELPERS = """
import gc, grpc, mmap, subprocess, time, warnings
warnings.filterwarnings("ignore", ".*multi-threaded")

def connected():
    db = e2db.connect(**where)
    db.counter("a").get()
    return db

def fork(work=lambda: None):
    if (child := os.fork()) == 0:
        signal.alarm(where["timeout"])
        work()
        os._exit(0)
    print(os.waitpid(child, 0)[1], end="")

def run_subprocess(is_safe=True):
    subprocess.run(["true"], check=is_safe, preexec_fn=os.getpid)
"""

_OFF = "os.environ['GRPC_ENABLE_FORK_SUPPORT'] = 'False'"
_ON = "os.environ['GRPC_ENABLE_FORK_SUPPORT'] = '1'"


@skipIf(grpc.__version__.startswith("1.51."), "this gRPC hangs in fork()")
class ForkTests(ConcurrentTestCase):
    """The programs turn warnings into errors, which Python prints at a fork."""

    def setUp(self) -> None:
        """Start etcd."""
        super().setUp()
        self.connect()

    def output_of(self, *parts: str) -> str:
        """Run a program that must succeed."""
        process = self.program("\n".join(map(dedent, (_HELPERS, *parts))))
        printed, _ = process.communicate(timeout=PATIENCE)
        self.assertEqual(0, process.returncode, printed)
        return printed

    def test_grpc_keeps_running(self) -> None:
        """The threads of gRPC outlast the last connection."""
        source = """
            connected().close()
            gc.collect()
            time.sleep(0.5)  # a shutdown would be over
            print(len(os.listdir("/proc/self/task")) > len(sys._current_frames()))
        """
        self.assertEqual("True\n", self.output_of(source))

    def test_after_close(self) -> None:
        """Children and grandchildren can connect, and nothing warns."""
        source = """
            def use_and_fork():
                connected().close()
                fork(lambda: connected().close())

            for _ in range(5):
                connected().close()
                fork(use_and_fork)
        """
        self.assertEqual("0" * 10, self.output_of(source))

    def test_support_off(self) -> None:
        """Without fork support, a fork warns once, and goes on."""
        printed = self.output_of(_OFF, "connected().close(); connected(); fork()")
        self.assertRegex(printed, r"RuntimeWarning.*_SUPPORT.*\n0$")
        self.assertEqual(1, printed.count("RuntimeWarning:"))

    def test_not_kept_running(self) -> None:
        """Without fork support gRPC shuts down, so that a later child can connect."""
        source = """
            warnings.simplefilter("ignore")
            connected().close()
            signal.alarm(where["timeout"])
            while len(os.listdir("/proc/self/task")) > 1:
                gc.collect()
                time.sleep(0.02)
            fork(connected)
        """
        self.assertEqual("0", self.output_of(_OFF, source))

    def test_before_first_call(self) -> None:
        """A connection that has made no call, as under ``--preload``, is harmless."""
        self.assertEqual(
            "0", self.output_of(_OFF, "db = e2db.connect(**where); fork()")
        )

    def test_subprocess(self) -> None:
        """Without fork support, ``subprocess`` is safe and does not warn."""
        self.assertEqual("", self.output_of(_OFF, "db = connected(); run_subprocess()"))

    def test_subprocess_with_support(self) -> None:
        """A new gRPC can abort that child, also after the last connection is closed."""
        source = """
            grpc.__version__ = "1.81.1"
            connected().close()
            run_subprocess(False)
        """
        self.assertRegex(self.output_of(source), "RuntimeWarning.*abort.*_SUPPORT=0")

    def test_old_grpc(self) -> None:
        """The fork handlers of gRPC 1.51 can hang, so even ``subprocess`` warns."""
        source = "grpc.__version__ = '1.51.1'; db = connected(); run_subprocess(False)"
        self.assertRegex(self.output_of(source), "RuntimeWarning.*1.53")

    def test_python_handlers(self) -> None:
        """Before gRPC 1.82, asking for fork support rules out keeping gRPC running."""
        source = "grpc.__version__ = '1.81.0'; db = connected(); fork()"
        self.assertRegex(self.output_of(_ON, source), "RuntimeWarning.*1.82")

    def test_newer_python_handlers(self) -> None:
        """From gRPC 1.82 on, it does not."""
        source = "grpc.__version__ = '1.82.0rc1'; db = connected(); fork()"
        self.assertEqual("0", self.output_of(_ON, source))

    def test_separate_library(self) -> None:
        """A fork warns if the process has loaded gRPC's core as a library."""
        library = Path(self.mktemp()).absolute() / "libgrpc.so.56"
        library.parent.mkdir()
        library.write_bytes(b"\0")
        source = f"""
            with open({str(library)!r}, "r+b") as file, mmap.mmap(file.fileno(), 0):
                db = connected()
                fork()
        """
        self.assertRegex(self.output_of(source), "RuntimeWarning.*lack")
