"""Old machines are switched on after a restore, and meet the new ones in no ring."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.harness.manual.advice import follow
from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    elsewhere,
    save,
    start,
)
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long

LOGIN = {"auth": {"user": "root", "password": "secret"}}
GONE = ("--gone", "n1,n2,n3", "--yes")
ROUNDS = 4


@contextmanager
def writing(*nodes: Node) -> Iterator[list[str]]:
    """Keep trying to write to each node; the names of those that acknowledged."""
    acknowledged: list[str] = []
    over = threading.Event()

    def write(node: Node) -> None:
        while not over.wait(0.05):
            if node.etcdctl("--dial-timeout=1s", "put", "late", "x").code == 0:
                acknowledged.append(node.name)

    threads = [threading.Thread(target=write, args=(each,)) for each in nodes]
    for each in threads:
        each.start()
    try:
        yield acknowledged
    finally:
        over.set()
        for each in threads:
            each.join()


class OldMachinesTestCase(RestoreTestCase):
    """TLS, authentication, and backups that are encrypted for the CA and an escrow."""

    def setUp(self) -> None:
        """Make the escrow's keys as the manual says."""
        safe = Path(self.mktemp()).absolute()
        safe.mkdir()
        self.escrow, self.public = str(safe / "escrow.key"), str(safe / "escrow.pub")
        for words in (
            ("genrsa", "-out", self.escrow, "3072"),
            ("rsa", "-in", self.escrow, "-pubout", "-out", self.public),
        ):
            subprocess.run(("openssl", *words), check=True, capture_output=True)

    def secured(self, snapshot: dict[str, object]) -> Cluster:
        """A cluster without nodes, and with a CA of its own."""
        tls = self.tls()
        cluster = self.backed_up(
            tls=tls,
            caKey=str(tls.authority.write_key()),
            etcd=LOGIN,
            snapshot={**snapshot, "encryption": True, "keyFiles": self.public},
        )
        cluster.variables = CREDENTIALS
        return cluster

    def lose_all(self, snapshot: dict[str, object], *, new_ca: bool) -> None:
        """The old machines are off, and the new ones wait for an order."""
        self.before = self.secured(snapshot)
        self.old = self.before.found()
        self.old[0].ctl("user", "add", "root:secret")
        self.old[0].ctl("auth", "enable")
        self.before.options += ("--user=root:secret",)
        for each in self.old:
            each.options = self.before.options
        save(self.before, self.old[0])
        for each in self.old:
            each.crash()
        self.after = self.before
        if new_ca:
            self.after = self.secured(snapshot)
            self.after.options += ("--user=root:secret",)
            self.after.written = self.before.written
        self.new = elsewhere(self.after)
        start(*self.new)
        for each in self.new:
            await_code(each, "E2D-H23")
        until("they hear each other", lambda: len(self.new[0].ring()) == 3, FORMING)

    def restore(self, *words: str) -> None:
        """Order the restore, and wait for its end."""
        command(self.new[0], "snapshot", "restore", *words, *GONE)
        self.assert_restored(self.after, *self.new)

    def assert_serve_nobody(self) -> None:
        """The old machines are switched on, and halt without taking a write."""
        with writing(*self.old) as acknowledged:
            start(*self.old)
            for each in self.old:
                await_code(each, "E2D-H25", "generation 2")
        self.assertEqual(acknowledged, [])
        self.assertEqual([each.etcds() for each in self.old], [[]] * 3)
        self.after.check(*self.new)


class StoppedTests(OldMachinesTestCase):
    """The old machines can verify the restore."""

    def test_new_ca(self) -> None:
        """The CA's key is lost, too. The escrow's key stops the old machines."""
        self.lose_all(self.directory(), new_ca=True)
        self.restore("--key", self.escrow, "--unsigned")
        self.after.check_logs("E2D-H23", "E2D-W23")
        self.assert_serve_nobody()

    @long
    def test_keep_the_old(self) -> None:
        """The manual's command brings the stopped cluster back."""
        self.lose_all(self.directory(), new_ca=True)
        self.restore("--key", self.escrow, "--unsigned")
        self.assert_serve_nobody()
        for each in self.new:
            each.crash()
        Reader(self, "disasters/two-clusters").type_only((1, 6), shell_of(self.old[0]))
        self.assert_restored(self.before, *self.old)

    @long
    def test_rounds(self) -> None:
        """Half of them under a new CA, and half of each kind with S3."""
        for number in range(ROUNDS):
            new_ca = number % 2 == 0
            store = self.directory() if number % 4 < 2 else self.bucket()
            self.lose_all(store, new_ca=new_ca)
            self.restore(*(("--key", self.escrow, "--unsigned") if new_ca else ()))
            self.assert_serve_nobody()
            early = sum("Stopping etcd: " in each.log() for each in self.old)
            for each in (self.before, self.after):
                each.close()
                each.nodes.clear()
            told = (
                f"{number + 1}: {store['file'][:4]}, {new_ca=}, {early} etcds started"
            )
            print(told)  # noqa: T201

    test_rounds.timeout = 1800.0  # type: ignore[attr-defined]


@long
class NotStoppedTests(OldMachinesTestCase):
    """A plain file was restored under a new CA, so no key that they know has signed."""

    def setUp(self) -> None:
        """Both clusters serve, and say so."""
        super().setUp()
        self.lose_all({**self.directory(), "retention": {"last": 1}}, new_ca=True)
        plain, keys = (
            self.new[0].root / "plain.db",
            ("--key", self.escrow, "--unsigned"),
        )
        command(self.new[0], "snapshot", "fetch", *keys, "--output", str(plain))
        self.restore(str(plain))
        saved = set(self.store.glob("*/000001-*/*.snap"))
        start(*self.old)
        for each in (*self.old, *self.new):
            # Until its etcd serves, a node knows neither members nor generation.
            reason = await_code(each, "E2D-H26", "n3 (generation 1")["reason"]
            self.assertRegex(
                reason, r"n1, n2, n3 \(generation 1, at revision \d+ or later"
            )
            self.assertRegex(
                reason, r"n4, n5, n6 \(generation 2, at revision \d+ or later"
            )
            self.assertIn("e2d_two_clusters 1", each.get("/metrics")[1])
            self.assertIn("E2D-H26", each.log())
        for _ in range(3):
            save(self.before, self.old[0])
        self.assertLess(saved, set(self.store.glob("*/000001-*/*.snap")))

    def await_silence(self, node: Node) -> None:
        """Wait until the other cluster has missed enough heartbeats."""
        words = ("recover", "--keep", node.name, "--dry-run")
        until("it is silent", lambda: node.e2d(*words).code == 0, FORMING, 10 * POLL)

    def test_keep_the_new(self) -> None:
        """One command stops all old nodes for good, and another keeps the new."""
        kept = self.new[0].identity()[0]
        refused = command(self.new[0], "recover", "--keep", kept, "--yes", code=1)
        self.assertIn("may still be running", refused.err)
        command(self.old[1], "recover", "--keep", kept, "--yes")
        for each in self.old:
            await_code(each, "E2D-H25")
        for each in self.old:
            each.crash()
        self.store.rename(away := self.store.with_name("away"))
        start(*self.old)
        for each in self.old:
            await_code(each, "E2D-H25")
            self.assertEqual(each.etcds(), [])
        away.rename(self.store)
        self.await_silence(self.new[0])
        follow(self.new[0], "E2D-H26", "e2d recover --keep NODE", NODE="n4")
        for each in self.new:
            await_code(each, None)

    def test_keep_the_old(self) -> None:
        """The choice waits until the new cluster is silent, and restarts no member."""
        words = ("recover", "--keep", "n1")
        refused = command(self.old[0], *words, "--yes", code=1)
        self.assertIn("may still be running", refused.err)
        pids = [each.etcd_pid() for each in self.old]
        for each in self.new:
            each.crash()
        self.await_silence(self.old[0])
        Reader(self, "disasters/two-clusters").type_only((2, 3), shell_of(self.old[0]))
        for each in self.old:
            await_code(each, None)
        self.assertEqual([each.etcd_pid() for each in self.old], pids)
