"""
Backups of a real etcd are taken, listed, fetched, and restored by etcd's own tools.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
from itertools import repeat
from select import select

from twisted.trial.unittest import SkipTest

from e2d.snapshots.reading.protection import Weakness
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.nodes.daemon import E2D, Daemon, DaemonTestCase
from tests.harness.stores.s3_proxy import FaultyProxy, answer
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.snapshots.released import REVISIONS, unpack

KEEPS_TWO = {"last": 2, "hourly": 0, "daily": 0}


class SavingTestCase(DaemonTestCase):
    """A node that serves, and a store."""

    def and_back(self, node: Daemon) -> None:
        """What was saved is fetched again, and etcd's own check finds it whole."""
        node.etcdctl("put", "colour", "blue")
        saved = node.e2d("snapshot", "save", "--json")
        self.assertEqual(saved.code, 0, saved.err)
        listed = json.loads(node.e2d("snapshot", "list", "--json").out)
        (found,) = listed["snapshots"]
        self.assertEqual(found["version"], json.loads(saved.out)["version"])
        output = str(node.root / "fetched.db")
        fetched = node.e2d("snapshot", "fetch", "--output", output)
        self.assertEqual(fetched.code, 0, fetched.err)
        restored = str(node.root / "restored")
        done = node.run(*_restorer(node.etcd), output, "--data-dir", restored)
        self.assertEqual(done.code, 0, done.err)


@on_each_line
class DirectoryTests(SavingTestCase):
    """``e2d snapshot`` with a directory."""

    def test_and_back(self, etcd: EtcdLine) -> None:
        """See `SavingTestCase.and_back`."""
        node = self.serving(etcd)
        (node.root / "backups").mkdir()
        node.configure(snapshot={"file": f"file://{node.root}/backups/"})
        self.and_back(node)
        node.stop()
        refused = node.e2d("snapshot", "restore", "--yes")
        self.assertEqual(refused.code, 1)
        self.assertIn("holds member", refused.err)
        for lost in (node.data, node.root / "state"):
            shutil.rmtree(lost, ignore_errors=True)
        restored = node.e2d("snapshot", "restore", "--now", "--yes")
        self.assertEqual(restored.code, 0, restored.err)
        node.serve()
        self.assertEqual(node.etcdctl("get", "colour").out, "colour\nblue\n")


class BucketTests(SavingTestCase):
    """``e2d snapshot`` with S3."""

    def test_and_back(self) -> None:
        """See `SavingTestCase.and_back`."""
        if s3_missing():
            raise SkipTest(s3_missing())
        server = shared_s3()
        node = self.serving(newest())
        node.variables = CREDENTIALS
        url = f"s3://{server.bucket()}/backups/"
        node.configure(snapshot={"file": url, "s3": server.keys()})
        self.and_back(node)
        self.check_unlisted(node, url)

    def check_unlisted(self, node: Daemon, url: str) -> None:
        """A snapshot that a restore would not find fails, and is not recorded."""
        server = shared_s3()
        proxy = FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)
        nothing = b"<ListBucketResult><Name>b</Name></ListBucketResult>"
        proxy.faults = {"list": repeat(answer(200, nothing))}
        keys = {**server.keys(), "endpoint": proxy.endpoint}
        node.configure(snapshot={"file": url, "s3": keys})
        before = node.etcdctl("get", "/.e2d/snapshot").out
        saved = node.e2d("snapshot", "save")
        self.assertEqual((saved.code, saved.out), (1, ""))
        self.assertIn("a restore would not find it", saved.err)
        self.assertEqual(node.etcdctl("get", "/.e2d/snapshot").out, before)


def _restorer(etcd: EtcdLine) -> tuple[str, ...]:
    """``etcdutl`` from 3.5 on; before, and after, only one of them can."""
    program = "etcdctl" if etcd.name == "3.4" else "etcdutl"
    return (etcd.binary(program), "snapshot", "restore")


def unencrypted(version: str) -> str:
    """The warning of a command that reads such a snapshot."""
    return f"warning: snapshot {version} {Weakness.UNENCRYPTED.value}\n"


class CommandTests(DaemonTestCase):
    """The commands that need nothing but the store."""

    def node(self) -> Daemon:
        """One on which nothing runs, with a store that others left."""
        node = self.daemon(newest())
        node.configure(**unpack(node.root))
        return node

    def done(self, node: Daemon, *arguments: str, err: str = "") -> str:
        """What a command prints that succeeds."""
        done = node.e2d("snapshot", *arguments)
        self.assertEqual((done.code, done.err), (0, err))
        return done.out

    def failed(self, node: Daemon, code: int, *arguments: str) -> str:
        """The one line of a command that does not."""
        done = node.e2d("snapshot", *arguments)
        self.assertEqual((done.code, done.out, done.err.count("\n")), (code, "", 1))
        return done.err

    def test_looked_at(self) -> None:
        """What there is, what one of them is, and that it is whole."""
        node = self.node()
        listed = json.loads(self.done(node, "list", "--json"))["snapshots"]
        self.assertEqual([each["revision"] for each in listed], REVISIONS)
        done = node.e2d("snapshot", "list")
        self.assertRegex(done.err, f"^To .*\n  e2d snapshot verify .*{node.config}\n$")
        for each in listed:
            self.assertIn(each["version"], done.out)
        version = listed[0]["version"]
        shown = json.loads(
            self.done(node, "show", version, "--json", err=unencrypted(version))
        )
        self.assertEqual((shown["version"], shown["revision"]), (version, REVISIONS[0]))
        self.assertIn("whole, revision 10", self.done(node, "verify"))

    def test_escrow(self) -> None:
        """Without its keys it is said which are missing; one that is named opens it."""
        node = self.node()
        snapshot = {**node.keys["snapshot"], "keyFiles": None, "encryption": False}
        node.configure(snapshot={**snapshot, "passphraseFile": None})
        self.assertIn("decrypting", self.failed(node, 1, "verify"))
        key = str(node.root / "ca.key")
        self.assertIn("whole", self.done(node, "verify", "--key", key))
        (node.root / "other").write_text("ab" * 32)
        node.configure(snapshot=snapshot)
        other = str(node.root / "other")
        self.assertIn("decrypting", self.failed(node, 1, "verify", "--key", other))
        plain = json.loads(self.done(node, "list", "--json"))["snapshots"][0]["version"]
        told = self.done(node, "verify", plain, "--key", other)
        self.assertIn("no key was tried", told)

    def test_copied_file(self) -> None:
        """A file that a person copied is as good as one in the store."""
        node = self.node()
        (newest_one,) = (node.root / "store").rglob("*0010-*.snap")
        output = str(node.root / "out.db")
        self.done(node, "fetch", str(newest_one), "--output", output)
        status = node.run(newest().binary("etcdutl"), "snapshot", "status", output)
        self.assertEqual(status.code, 0, status.err)

    def test_rekeyed(self) -> None:
        """One that is damaged keeps no other from getting the new key."""
        node = self.node()
        oldest = min((node.root / "store").rglob("*-*-*.json"))
        oldest.write_bytes(b"{}")
        new = node.root / "new"
        new.write_text("ab" * 32)
        settings = {**node.keys["snapshot"], "passphraseFile": None}
        node.configure(snapshot={**settings, "keyFiles": str(new)})
        done = node.e2d("snapshot", "rekey", "--key", str(node.root / "ca.key"))
        self.assertEqual((done.code, done.out), (1, "changed 3 snapshots\n"))
        self.assertIn("1 object was not changed", done.err)
        self.assertIn("whole", self.done(node, "verify"))

    def test_interrupted(self) -> None:
        """Ctrl-C leaves nothing behind, though the store hangs."""
        node = self.node()
        oldest = min((node.root / "store").rglob("*.snap"))
        content = oldest.read_bytes()
        oldest.unlink()
        os.mkfifo(oldest)
        version = oldest.stem.rpartition("-")[2]
        words = ("-c", str(node.config), "--output", str(node.root / "out"))
        # Let the store open the pipe, which stands for a disk that hangs amid a file.
        script = (
            "import os, runpy; from e2d.snapshots.stores import directory;"
            " directory.open_regular = os.open;"
            " runpy.run_module('e2d', run_name='__main__')"
        )
        node.start("snapshot", "fetch", version, *words, program=(E2D[0], "-c", script))
        # Opened for reading too, since that does not wait for a reader (fifo(7)).
        with oldest.open("r+b", buffering=0) as store:
            store.write(content[:8192])
            until(
                "it is read", lambda: not (node.alive and select([store], [], [], 0)[0])
            )
            self.assertTrue(node.alive, node.log())
            self.assertEqual(node.stop(signal.SIGINT), 1)
        self.assertEqual([*node.root.glob("*out*")], [])
        self.assertEqual(
            node.log().split(), [*unencrypted(version).split(), "Aborted!"]
        )

    def test_pruned(self) -> None:
        """What the configuration does not keep goes; a person is asked before."""
        node = self.node()
        node.configure(snapshot={**node.keys["snapshot"], "retention": KEEPS_TWO})
        self.assertIn("add --yes", self.failed(node, 2, "prune"))
        self.assertEqual(self.done(node, "prune", "--yes"), "removed 2 snapshots\n")
        listed = json.loads(self.done(node, "list", "--json"))["snapshots"]
        self.assertEqual([each["revision"] for each in listed], REVISIONS[2:])

    def test_fork_is_not_pruned(self) -> None:
        """Two clusters of one generation keep all; another lineage is pruned."""
        node = self.node()
        # Without keys, since the signatures do not fit the copied folders.
        store = {"file": node.keys["snapshot"]["file"], "encryption": False}
        node.configure(snapshot={**store, "retention": KEEPS_TWO})
        (folder,) = {each.parent for each in node.root.glob("store/*/*/*.snap")}
        shutil.copytree(folder, folder.with_name(f"000001-{'0' * 16}"))
        shutil.copytree(folder, node.root / "store" / ("f" * 16) / folder.name)
        said = self.failed(node, 1, "prune", "--yes")
        self.assertRegex(said, "side by side.*removed 2 snapshots")
        self.assertEqual(len([*folder.parent.glob("*/*.snap")]), 2 * len(REVISIONS))

    def test_no_store(self) -> None:
        """It is said what to configure, or to make."""
        node = self.daemon(newest())
        self.assertIn("snapshot.file is not set", self.failed(node, 2, "list"))
        node.configure(snapshot={"file": "file:///nowhere/at/all/"})
        self.assertIn("/nowhere/at/all", self.failed(node, 1, "list"))
