"""Real nodes with passphrases, signing keys and passwords in files."""

import json
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import await_code, command, lose
from tests.options import long

MARKED = "correct horse\r\n".encode("utf-8-sig")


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
    def test_short_passphrase(self) -> None:
        """A new node stores nothing with it, says why, and notices a better one."""
        snapshot = self.directory() | self.encrypted(b"Tr0u\n")
        cluster = self.cluster(requiredClusterSize=1, discovery=None, snapshot=snapshot)
        (node,) = cluster.found(1)
        node.wait_status("it says why", lambda status: "12 characters" in str(status))
        self.assertIn("12 characters", command(node, "snapshot", "save", code=1).err)
        self.secret.write_text("Tr0u$bador&3")
        command(node, "snapshot", "save")

    @long
    def test_every_reader_refuses(self) -> None:
        """Unsigned backups are used only with ``--unsigned``, and never silently."""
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
            ("keys", "restore", "logged", f"--revision={revision}", "--dry-run"),
        ):
            self.assertIn("--unsigned", command(node, *words, code=1).err, words)
            warned = command(node, *words, "--unsigned").err
            self.assertEqual(warned.count("neither"), 2, words)
        history = ("keys", "history", "logged")
        self.assertIn("--unsigned", command(node, *history).err)
        self.assertIn("neither", command(node, *history, "--unsigned").err)
        lose(node)
        node.start()
        await_code(node, "E2D-H23", "not signed")
        command(node, "snapshot", "restore", "--unsigned", "--yes", "--now")
        node.wait_ready()
        self.assertEqual(node.all("logged"), {"logged": "y"})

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
