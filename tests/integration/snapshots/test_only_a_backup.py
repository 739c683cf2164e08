"""Commands on a machine that has only the store and its key, and no password."""

import json
import shutil
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.snapshots.restores import command
from tests.options import long

DRILL = ("snapshot", "verify", "--drill")


class OnlyBackupTests(DaemonTestCase):
    """A node with authentication has saved a backup, and has been stopped."""

    def setUp(self) -> None:
        """Its password file is lost."""
        super().setUp()
        self.node = node = self.daemon(newest())
        node.root.mkdir(exist_ok=True)
        self.store, key, password = (node.root / n for n in ("store", "key", "secret"))
        self.store.mkdir()
        for path, text in ((key, "ab" * 32), (password, "secret")):
            path.touch(0o600)
            path.write_text(text)
        self.password = str(password)
        self.snapshot = {
            "file": f"file://{self.store}/",
            "encryption": True,
            "keyFiles": str(key),
            "drill": {"enabled": False},
        }
        node.configure(snapshot=self.snapshot)
        self.set_etcd(auth={"enable": True, "rootPasswordFile": self.password})
        node.serve()
        self.assertEqual(node.etcdctl("--user=root:secret", "put", "a", "b").code, 0)
        command(node, "snapshot", "save")
        node.stop()
        password.unlink()

    def set_etcd(self, **keys) -> None:
        """Change keys of the section ``etcd``; None removes one."""
        merged = self.node.keys.get("etcd", {}) | keys
        self.node.configure(etcd={key: on for key, on in merged.items() if on})

    def test_drill(self) -> None:
        """It passes, and says what it could not test."""
        shutil.rmtree(self.node.data)
        done = command(self.node, *DRILL)
        self.assertIn("passed", done.out)
        self.assertIn("does not test", done.err)

    @long
    def test_other_settings(self) -> None:
        """It needs no login, no right password, and no keys for tokens."""
        shutil.rmtree(self.node.data)
        token = "jwt,pub-key=lost.pub,priv-key=lost.key,sign-method=RS256"
        for keys in (
            {"auth": None},
            {"auth": {"user": "root", "passwordFile": self.password}},
            {"auth": {"user": "root", "password": "wrong"}},
            {"extraArgs": {"auth-token": token}},
        ):
            self.set_etcd(**keys)
            self.assertIn("does not test", command(self.node, *DRILL).err)

    @long
    def test_member(self) -> None:
        """Beside a member's data, the drill tests the node's login."""
        self.assertIn(self.password, command(self.node, *DRILL, code=1).err)

    @long
    def test_other_commands(self) -> None:
        """No command that only reads backups needs the password."""
        node = self.node
        shutil.rmtree(node.data)
        copy = node.root / "copy"
        copy.mkdir()
        fetched = str(node.root / "fetched.db")
        for words in (
            ("snapshot", "list"),
            ("snapshot", "show"),
            ("snapshot", "verify"),
            ("snapshot", "fetch", "--output", fetched),
            (*DRILL, fetched),
            ("snapshot", "copy", "--to", f"file://{copy}/"),
            ("snapshot", "prune"),
        ):
            command(node, *words)
        command(node, "keys", "history", "a")
        last = json.loads(command(node, "snapshot", "show", "--json").out)["revision"]
        self.assertEqual(
            command(node, "keys", "get", "a", f"--revision={last}").out, "b"
        )

    @long
    def test_agent(self) -> None:
        """Nor does a backup agent, which also restores without its certificates."""
        node = self.node
        shutil.rmtree(node.data)
        self.set_etcd(auth={"user": "root", "passwordFile": self.password})
        node.configure(kind="BackupAgent", peerAddr=None, unsafeNoFsync=None)
        client = {"cert": "lost.crt", "key": "lost.key"}
        node.configure(caCert="lost-ca.crt", certs={"client": client})
        command(node, *DRILL)
        command(node, "keys", "history", "a")
        members = "--initial-cluster=new=http://127.0.0.1:2380"
        target = f"--to-dir={node.root}/restored"
        command(node, "snapshot", "restore", target, "--member=new", members, "--yes")
        self.assertTrue((node.root / "restored/member/snap/db").exists())

    @long
    def test_restore(self) -> None:
        """A node needs a password for root, and is told that any will do."""
        node = self.node
        for directory in (node.data, node.root / "state"):
            shutil.rmtree(directory)
        words = ("snapshot", "restore", "--yes", "--now")
        self.assertIn("new password", command(node, *words, code=1).err)
        Path(self.password).write_text("made up")
        command(node, *words)
