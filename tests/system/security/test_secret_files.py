"""Real nodes with passphrases, signing keys and passwords in files."""

import json
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import install
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command, lose, start
from tests.harness.watching import until
from tests.options import long

RELEASE_1_1_0 = "254e059"
MARKED = "correct horse\r\n".encode("utf-8-sig")
CP1251 = "пароль\r\n".encode("cp1251")


def etcd_status(node):
    """The answer of a node's etcd."""
    return json.loads(node.ctl("endpoint", "status", "-w", "json"))[0]["Status"]


def member_id(node):
    """The id of a node's member."""
    return etcd_status(node)["header"]["member_id"]


def lead(leader, nodes):
    """Make a node the leader."""
    for node in nodes:
        if node is not leader and member_id(node) == etcd_status(node)["leader"]:
            node.ctl("move-leader", f"{member_id(leader):x}")


class SecretTests(LogCase):
    """All nodes share one file."""

    def file(self, content):
        """Write it, and return its path."""
        self.secret = Path(self.mktemp()).absolute()
        self.secret.touch(0o600)
        self.secret.write_bytes(content)
        return str(self.secret)

    def encrypted(self, content):
        """Keys of the section ``snapshot``."""
        return {"encryption": True, "passphraseFile": self.file(content)}

    def assert_signed(self, node):
        """The newest state is read without a warning."""
        done = command(node, "snapshot", "verify", "--json")
        self.assertTrue(json.loads(done.out)["signed"])
        self.assertNotIn("warning", done.err)

    def test_signs(self) -> None:
        """The typed passphrase checks what a file with a mark has signed."""
        _, node = self.one(newest(), snapshot=self.encrypted(MARKED))
        self.stored(self.gateway.put("logged", "x"), node)
        node.crash()
        self.secret.write_text("correct horse")
        self.assert_signed(node)

    @long
    def test_every_reader_warns(self) -> None:
        """Unprotected backups are used, and never silently."""
        _, node = self.one(newest())
        revision = self.gateway.put("logged", "x")
        last = self.gateway.put("logged", "y")
        self.stored(last, node)
        node.ctl("compact", str(last))
        encrypted = {**self.encrypted(b"words\n"), "interval": "10s"}
        node.configure(snapshot={**node.keys["snapshot"], **encrypted})
        for words in (
            ("snapshot", "verify"),
            ("snapshot", "verify", "--drill"),
            ("snapshot", "fetch", "--output=copy"),
            ("snapshot", "restore", "--dry-run"),
            ("keys", "restore", "logged", f"--revision={revision}", "--dry-run"),
        ):
            self.assertEqual(command(node, *words).err.count("neither"), 2, words)
        self.assertNotIn("signed", command(node, "snapshot", "verify").out)
        self.assertIn("neither", command(node, "keys", "history", "logged").err)
        lose(node)
        node.serve(180 + FORMING)
        self.assertEqual(node.all("logged"), {"logged": "y"})
        self.assertIn("change log is neither", node.log())

    @long
    def test_password_of_two_lines(self) -> None:
        """The first line logs in, and so does the whole file, as in 1.1.0."""
        auth = {"user": "root", "passwordFile": self.file(b"one\ntwo\n")}
        _, node = self.one(newest(), auth=auth)
        for password in ("one", "one\ntwo"):
            node.ctl("user", "add", f"root:{password}")
            node.ctl("user", "grant-role", "root", "root")
            node.ctl("auth", "enable")
            command(node, "snapshot", "save")
            etcdctl = (*node.program, "etcdctl", "-c", str(node.config))
            self.assertIn("root", node.run(*etcdctl, "user", "list").out)
            node.ctl(f"--user=root:{password}", "auth", "disable")
            node.ctl("user", "delete", "root")

    @long
    def test_password_at_other_endpoints(self) -> None:
        """The password is tried at the etcd that ``--endpoints`` names."""
        auth = {"user": "root", "passwordFile": self.file(b"one\ntwo\n")}
        _, node = self.one(newest(), auth=auth)
        _, other = self.one(newest())
        other.ctl("user", "add", "root:one\ntwo")
        other.ctl("user", "grant-role", "root", "root")
        other.ctl("auth", "enable")
        users = (*node.program, "etcdctl", "-c", str(node.config), "user", "list")
        for flag in (
            ["--endpoints", other.endpoint],
            [f"--endpoints={other.endpoint}"],
        ):
            self.assertIn("root", node.run(*users, *flag).out)

    def upgrade(self, snapshot, *, old_reads_new):
        """Backups go on with writers of both releases, and a rekey mends them all."""
        cluster = self.backed_up(snapshot={**self.directory(), **LOGGED, **snapshot})
        nodes = cluster.prepare(3)
        for node in nodes:
            install(node, RELEASE_1_1_0)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        self.stored(self.put(cluster, nodes[0]), *nodes)
        old, *new = sorted(nodes, key=member_id)
        for node in new:
            node.crash()
            install(node)
            node.serve(FORMING)
        # The follower with the lowest id writes the backups.
        for leader, writer in ((old, new[0]), (new[1], old), (old, new[0])):
            lead(leader, nodes)
            self.await_writer(writer, cluster)
            command(new[1], "snapshot", "verify")
            if old_reads_new:
                command(old, "snapshot", "verify", "--drill")
        self.assertIn("snapshot rekey", new[0].e2d("status").out)
        for node in nodes:
            node.crash()
        kept = self.secret.rename(self.secret.with_name("old"))
        self.secret.write_text("a new one\n")
        unsigned = ["--unsigned"] if "signingKeyFile" in snapshot else []
        command(new[0], "snapshot", "rekey", f"--key={kept}", *unsigned)
        self.assert_signed(new[0])
        for stored in self.listing(old)["snapshots"]:
            command(old, "snapshot", "verify", stored["version"])

    def await_writer(self, writer, cluster):
        """Write keys until this node has stored some."""
        nodes = cluster.nodes.values()
        until(
            f"{writer.name} writes the log",
            lambda: self.stored(self.put(cluster, writer), *nodes) is writer,
            FORMING,
        )

    @long
    def test_upgrade_with_mark(self) -> None:
        """A passphrase with a byte order mark."""
        self.upgrade(self.encrypted(MARKED), old_reads_new=True)

    @long
    def test_upgrade_with_cp1251(self) -> None:
        """A passphrase that is not UTF-8."""
        self.upgrade(self.encrypted(CP1251), old_reads_new=False)

    @long
    def test_upgrade_with_signing_key(self) -> None:
        """A signing key with a byte order mark."""
        self.upgrade({"signingKeyFile": self.file(MARKED)}, old_reads_new=True)
