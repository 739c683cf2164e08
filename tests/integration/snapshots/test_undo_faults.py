"""``e2d keys restore`` among other writers, at etcd's limits, and interrupted."""

import contextlib
import json
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

from e2d.model import Address
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.lines import on_newest_line
from tests.harness.machines.tunnels import Tunnel
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.undoing import UndoCase, numbered
from tests.harness.watching import until
from tests.options import long
from tests.undo.documents import stored


class StallingTunnel(Tunnel):
    """Passes on all answers, but only the requests for a few thousand keys."""

    bytes_left = 200_000

    def _copy(self, source, sink) -> None:
        if source.getsockname()[1] != self.address.port:
            super()._copy(source, sink)
            return
        with contextlib.suppress(OSError):
            while self.bytes_left > 0 and (data := source.recv(65536)):
                self.bytes_left -= len(data)
                sink.sendall(data)


@on_newest_line
class FaultTests(UndoCase):
    """One node without backups."""

    def lose(self, pairs):
        """Write and delete keys of ``/k/``, and return the words that restore them."""
        self.write(pairs)
        return "restore", "--prefix=/k/", f"--revision={self.delete(b'/k/') - 1}"

    def start_restore(self, *words):
        """Start the command, and return it when its preview is complete."""
        line = (*E2D, "keys", *words, "--yes", "-c", str(self.node.config))
        process = self.spawn(self.node, "env", "--default-signal", *line)
        self.assertTrue(any("To undo this restore" in e for e in process.stdout))
        return process

    def finish_job(self) -> None:
        """Put the first key, and delete it again."""
        self.write({b"/k/00000": b"again"})
        self.delete(b"/k/00000")

    def test_deleted_again(self, etcd) -> None:
        """A job that is queued and finished while the question waits stays away."""
        self.begin_without_store(etcd)
        said = self.confirm_after(self.finish_job, *self.lose(numbered(2)))
        self.assertIn("after the preview:\n  /k/00000\n", said)
        self.assertEqual(self.content(b"/k/"), {b"/k/00001": b"1"})

    @long
    def test_compacted_meanwhile(self, etcd) -> None:
        """Without the history since the preview, nothing is written."""
        self.begin_without_store(etcd)

        def meanwhile() -> None:
            self.finish_job()
            self.node.ctl("compact", "--physical", str(self.gateway.put("other", "x")))

        said = self.confirm_after(meanwhile, *self.lose(numbered(2)), code=1)
        self.assertRegex(said.splitlines()[-1], "nothing was changed.*compacted")
        self.assertEqual(self.content(b"/k/"), {})

    @long
    def test_racers(self, etcd) -> None:
        """What is written after the preview stays, also with ``--overwrite``."""
        self.begin_without_store(etcd)
        past = numbered(6000)
        words = self.lose(past)
        self.write(dict.fromkeys([*list(past)[::2], b"/k/added"], b"damaged"))
        raced, over = {}, threading.Event()

        def race(keys) -> None:
            with contextlib.closing(Gateway(self.node.client)) as gateway:
                for key in keys:
                    gateway.put(key.decode(), "raced")
                    raced[key] = b"raced"
                    if over.is_set():
                        return

        process = self.start_restore(*words, "--overwrite")
        with ThreadPoolExecutor() as pool:
            keys = [b"/k/added", *reversed(past)]
            racers = pool.map(race, (keys[::37], keys[1::41]))
            said = process.stdout.read()
            over.set()
            list(racers)
        self.assertEqual(process.wait(), 0, said)
        self.assertIn("somebody wrote after the preview", said)
        self.assertEqual(self.content(b"/k/"), past | raced)

    @long
    def test_interrupt(self, etcd) -> None:
        """After Ctrl-C the command writes the rest. ``| head`` ends a diff quietly."""
        self.begin_without_store(etcd)
        past = numbered(30_000)
        words = self.lose(past)
        diff = (*E2D, "keys", "diff", *words[1:], "-c", str(self.node.config))
        head = self.node.run(
            "sh", "-c", '"$@" | head -n 1', "sh", *diff, seconds=FORMING
        )
        self.assertEqual(head.out, "deleted  /k/00000\n")
        self.assertRegex(head.err, r"\ARead revision .*\n\Z")

        tunnel = StallingTunnel(Address("127.0.0.1", self.node.client))
        self.addCleanup(tunnel.close)
        self.node.configure(clientAddr=str(tunnel.address))
        process = self.start_restore(*words)
        self.node.configure(clientAddr=self.node.endpoint)
        until("the writes stall", lambda: tunnel.bytes_left <= 0)
        until("a key is back", lambda: self.gateway.get("/k/00000"), FORMING)
        process.send_signal(signal.SIGINT)
        said = process.stdout.read()
        self.assertNotEqual(process.wait(), 0)
        self.assertRegex(said, "Stopped after .* again")
        self.assertNotIn("Traceback", said)
        counts = self.told(*words, "--yes")["counts"]
        self.assertTrue(0 < counts["put_back"] < len(past), counts)
        self.assertEqual(self.content(b"/k/"), past)
        again = self.keys(*words, "--yes").out
        self.assertIn("nothing to restore", again)
        self.assertNotIn("is the delete", again)

    @long
    def test_limits(self, etcd) -> None:
        """Low limits make small transactions. A key beyond them is named."""
        self.begin_without_store(etcd)
        past = numbered(300, bytes(5000))
        words = self.lose(
            past | {b"/k/large": bytes(60_000), b"/k/huge": bytes(700_000)}
        )
        self.restart_with(extraArgs={"max-txn-ops": "20", "max-request-bytes": "50000"})
        done = self.keys(*words, "--yes", "--json", code=1)
        counts = json.loads(done.out)["counts"]
        self.assertEqual((counts["put_back"], counts["too_large"]), (300, 2))
        self.assertRegex(done.err, "(?s)/k/large.*max-request-bytes")
        self.assertEqual(self.content(b"/k/"), past)
        self.restart_with(extraArgs={})
        self.assertEqual(self.told(*words, "--yes")["counts"]["put_back"], 2)

    @long
    def test_limits_of_reads(self, etcd) -> None:
        """Objects are read in fewer at once, if they are too many or too large."""
        self.begin_without_store(etcd)
        maps = {
            b"/registry/configmaps/shop/%02d" % number: stored(
                "ConfigMap", str(number), spec="x" * (900_000 if number < 16 else 1)
            )
            for number in range(70)
        }
        maps[b"/registry/namespaces/shop"] = stored("Namespace", "shop")
        for key, value in maps.items():
            revision = self.write({key: value})
        self.delete(b"/registry/")
        self.restart_with(extraArgs={"max-txn-ops": "20"})
        words = ("restore", "--namespace=shop", f"--revision={revision}", "--yes")
        self.assertEqual(self.told(*words)["counts"]["put_back"], len(maps))
        self.assertEqual(self.content(b"/registry/"), maps)

    @long
    def test_quota(self, etcd) -> None:
        """Nothing is written that would fill etcd, or while it is full."""
        self.begin_without_store(etcd, quotaBackendBytes="16MiB")
        self.node.e2d("pause")
        words = self.lose(numbered(1000, bytes(9000)))
        until("etcd has counted them", lambda: self.bytes_in_use() > 9_000_000)
        self.assertIn("quotaBackendBytes", self.keys(*words, "--yes", code=1).err)
        self.assertEqual(self.content(b"/k/"), {})
        one = ("restore", "/k/00001", words[2], "--yes")
        with self.assertRaises(GatewayError):
            for _ in range(100):
                self.gateway.put("large", "x" * 500_000)
        self.assertIn("alarm", self.keys(*one, code=1).err)
        self.assertIn("1,000 deleted", self.keys("diff", *words[1:]).out)
        self.restart_with(quotaBackendBytes="64MiB")
        self.node.ctl("alarm", "disarm")
        self.assertEqual(self.told(*words, "--yes")["counts"]["put_back"], 1000)

    def bytes_in_use(self):
        """Of etcd's database."""
        return int(self.gateway.call("/v3/maintenance/status")["dbSizeInUse"])
