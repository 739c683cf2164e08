"""This e2d restores the backups that each release has stored."""

import shutil
from pathlib import Path

from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command, lose
from tests.harness.watching import until
from tests.options import long

STORES = Path(__file__).parents[2] / "fixtures/released/store-of-each-release-1.tar.xz"
"""
Each folder was written by the release that it is named after, on etcd 3.5.16.

The stores are compressed, encrypted and signed. The newest snapshot has the users ann
and bob, the role app, and the key ``greeting``. Only the log has the key ``logged``.
"""

VERSIONS = ["0.1.0", "1.0.0", "1.1.0", "1.2.0", "1.3.0", "1.4.0", "1.5.0", "1.6.0"]

OLDEST_PEER_PORT = 12390
"""That of the member which wrote the store of 0.1.0."""

WITH_LOGIN = STORES.with_name("log-with-login-1.tar.xz")
"""
Written by 1.0.0, on etcd 3.5.16: a snapshot without authentication, a log during which
it was enabled, a second snapshot, and more of the log.
"""

BEFORE_SECOND_SNAPSHOT, AFTER_SECOND_SNAPSHOT = 15, 28

OLD_WATCH = 3 * 60
"""Seconds that a restore waits if 1.0 or older wrote the last heartbeat."""

LOGIN = {"auth": {"user": "root", "password": "secret"}}


class ReleasedStoreTests(LogCase):
    """An empty node has the store of a release."""

    def node_with(self, fixture, folder="", places=None, **snapshot):
        """A node that has not been started. Its store is a folder of a fixture."""
        unpacked = Path(self.mktemp()).absolute()
        shutil.unpack_archive(fixture, unpacked, filter="data")
        self.store = unpacked / folder
        cluster = self.backed_up(
            line_at_hand("3.5"),
            requiredClusterSize=1,
            discovery=None,
            snapshot={"file": f"file://{self.store}/", **LOGGED, **snapshot},
        )
        node = cluster.add("n1", places=places)
        node.configure(etcd={**node.keys["etcd"], **LOGIN})
        return node

    def node_of(self, version, places=None, **snapshot):
        """Such a node, with the store and the keys of a release."""
        keys = {**self.sealed(), "signingKey": "s" * 32}
        return self.node_with(STORES, version, places, **keys, **snapshot)

    def assert_whole(self, node, version) -> None:
        """It has the release's keys and users, and logs its own writes."""
        self.assertEqual(node.all("greeting"), {"greeting": "hello"})
        logged = {} if version == "0.1.0" else {"logged": version}
        self.assertEqual(node.all("logged"), logged)
        self.assertEqual(node.ctl("user", "list").split(), ["ann", "bob"])
        node.ctl("put", "new", "x")
        command(node, "wait", "--for", "backed-up", f"--timeout={FORMING:.0f}s")
        self.assertNotIn("Traceback", node.log())

    def restore(self, node) -> None:
        """Start a node, and order the restore."""
        node.start()
        until("it sees the loss", lambda: node.view() and node.view()["plan"]["code"])
        command(node, "recover", "--yes", "--now")
        node.wait_ready(FORMING)

    def test_fetch(self) -> None:
        """The newest state of each store is fetched."""
        for version in VERSIONS:
            with self.subTest(version):
                database = Path(self.fetch(self.node_of(version))[0]).read_bytes()
                self.assertIn(b"greeting", database)
                self.assertEqual(b"logged" in database, version != "0.1.0")

    @long
    def test_recover(self) -> None:
        """A node restores each store, and goes on with its backups."""
        for version in VERSIONS:
            node = self.node_of(version)
            self.restore(node)
            self.assert_whole(node, version)
            lose(node)

    @long
    def test_automatic(self) -> None:
        """A node at the old address restores the oldest store without an operator."""
        node = self.node_of("0.1.0", Places(peer=OLDEST_PEER_PORT), interval="10s")
        node.serve(OLD_WATCH + FORMING)
        self.assert_whole(node, "0.1.0")

    def test_log_with_login(self) -> None:
        """The manifests do not tell of authentication, so the snapshots are read."""
        node = self.node_with(WITH_LOGIN)
        before = f"--revision={BEFORE_SECOND_SNAPSHOT}"
        refused = command(node, "snapshot", "verify", before, code=1)
        self.assertIn("authentication may have been on", refused.err)
        _, fetched = self.fetch(node, f"--revision={AFTER_SECOND_SNAPSHOT}")
        self.assertEqual(fetched, AFTER_SECOND_SNAPSHOT)

    @long
    def test_preview_of_0_1(self) -> None:
        """The preview compares the users of that release's snapshot."""
        self.check_preview("0.1.0")

    @long
    def test_preview_of_1_0(self) -> None:
        """The preview compares the users of that release's snapshot."""
        self.check_preview("1.0.0")

    def check_preview(self, version) -> None:
        """The manifest does not tell of users, so the snapshot is read."""
        node = self.node_of(version)
        old = self.listing(node)["snapshots"][-1]["version"]

        def preview():
            return command(node, "snapshot", "restore", "--dry-run", old).out

        self.restore(node)
        self.assertIn("stay the same.\nAuthentication stays off.\n", preview())
        for words in ("user delete ann", "user add root:secret", "auth enable"):
            node.ctl(*words.split())
        self.assertIn(
            "Users that come back: ann\nUsers that go away: root\n", preview()
        )
        lose(node)
        self.assertIn("will be OFF", preview())
        (stored,) = self.store.glob(f"*/*/*{old}.snap")
        stored.write_bytes(b"damaged")
        self.assertIn("may be OFF", preview())
