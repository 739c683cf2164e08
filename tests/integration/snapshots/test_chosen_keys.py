"""``e2d snapshot fetch --prefix`` on the data of each line of etcd."""

from __future__ import annotations

import json
import subprocess
from base64 import b64decode
from pathlib import Path

from tests.harness.etcd.bare import BareEtcd
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.daemon import DaemonTestCase
from tests.options import long

CHOSEN = ["--prefix", "/shop/", "--prefix", "/config", "--exclude", "/shop/secrets/"]

PLANTED = (
    b"excluded-value",
    b"excluded-name",
    b"unchosen-value",
    b"unchosen-name",
    b"old-value",
    b"deleted-value",
    b"deleted-name",
    b"compacted-value",
    b"user-name",
    b"role-name",
    b"$2a$",  # the start of a password's hash
    b"/.e2d/",
    b"/_e2d/",
    b"http://127.0.0.1",  # of a member
)


@on_each_line
class ChosenKeysTests(DaemonTestCase):
    """A plain etcd has secrets in its keys, its history, its users and free pages."""

    def plain(self, line: EtcdLine, name: str) -> BareEtcd:
        """Start etcd on a directory."""
        etcd = BareEtcd(line.name, self.root / name, self.root / f"{name}.log")
        self.addCleanup(etcd.kill)
        etcd.start()
        etcd.wait_until_ready()
        return etcd

    def plant(self, line: EtcdLine) -> dict:
        """Save ``whole.db``, and return what etcd says of the chosen keys."""
        etcd = self.plain(line, "production")
        etcd.ctl("put", "/shop/price", "compacted-value" * 8000)
        etcd.ctl("put", "/shop/price", "old-value")
        self.lease, other = (etcd.ctl("lease", "grant", "900").split()[1] for _ in "12")
        for words in (
            "put /shop/price 7",
            f"put /config {'x' * 20_000} --lease {self.lease}",
            f"put /shop/secrets/excluded-name excluded-value --lease {other}",
            "put /unchosen-name unchosen-value",
            "put /.e2d/size 3",
            "put /_e2d/Cluster/1 3",
            "put /shop/deleted-name deleted-value",
            "del /shop/deleted-name",
        ):
            etcd.ctl(*words.split())
        before = self.keys(etcd.ctl)
        for words in (
            "role add role-name",
            "user add user-name:pw",
            "user add root:pw",
        ):
            etcd.ctl(*words.split())
        etcd.ctl("compact", "--physical", "3")
        etcd.ctl("auth", "enable")
        etcd.ctl("--user=root:pw", "snapshot", "save", f"{self.root}/whole.db")
        etcd.kill()
        return {key: before[key] for key in (b"/config", b"/shop/price")}

    def keys(self, ctl) -> dict:
        """All keys with their revisions, versions and leases."""
        answer = json.loads(ctl("get", "--prefix", "", "-w", "json"))
        self.revision = answer["header"]["revision"]
        return {b64decode(pair["key"]): pair for pair in answer["kvs"]}

    def test_restored(self, line: EtcdLine) -> None:
        """No byte of the file has a secret, and both etcdutl and e2d restore it."""
        self.root = Path(self.mktemp()).absolute()
        self.root.mkdir()
        expected, revision = self.plant(line), self.revision
        whole, file = self.root / "whole.db", self.root / "chosen.db"
        node = self.daemon(line)
        done = node.e2d("snapshot", "fetch", str(whole), *CHOSEN, "--output", str(file))
        self.assertIn(f"revision {revision}, 2 keys, 1 excluded", done.out, done)
        self.assertEqual([s for s in PLANTED if s not in whole.read_bytes()], [])
        self.assertEqual([s for s in PLANTED if s in file.read_bytes()], [])

        tool = line.binary("etcdctl" if line.name == "3.4" else "etcdutl")
        for words in (["status"], ["restore", "--data-dir", self.root / "staging"]):
            done = node.run(tool, "snapshot", *map(str, words), str(file))
            self.assertEqual(done.code, 0, done)
        etcd = self.plain(line, "staging")
        for _start in range(2):
            self.assertEqual((self.keys(etcd.ctl), self.revision), (expected, revision))
            self.assertEqual(etcd.ctl("lease", "list").split()[3:], [self.lease])
            self.assertEqual(etcd.ctl("user", "list") + etcd.ctl("role", "list"), "")
            with self.assertRaises(subprocess.CalledProcessError) as caught:
                etcd.ctl("get", "/shop/price", f"--rev={revision - 1}")
            self.assertIn("compacted", caught.exception.stderr)
            etcd.ctl("defrag")
            etcd.kill()
            etcd.start()
            etcd.wait_until_ready()
        etcd.kill()

        done = node.e2d("snapshot", "restore", str(file), "--yes")
        self.assertEqual(done.code, 0, done)
        self.assertIn("not a whole backup", done.out + done.err)
        node.serve()
        found = self.keys(lambda *words: node.etcdctl(*words).out)
        self.assertEqual({k: found[k] for k in found if b"e2d/" not in k}, expected)
        self.assertGreater(self.revision, revision)


@long
class AgentTests(AgentTestCase):
    """An agent backs up a plain etcd."""

    def test_from_the_log(self) -> None:
        """It chooses keys at a past revision, and builds a member from such a file."""
        (member,) = self.plain(secure=True)
        (agent,) = self.guarded(member)
        self.put("secret", "planted")
        revision = self.put("first", "then")
        self.stored(self.put("first", "now"), agent)
        past = self.fetched(agent, "--exclude=secret", f"--revision={revision}")
        self.assertEqual(past, {"first": "then", "second": "2"})
        file = self.fetch(agent, "--prefix=first")
        directory = self.etcds.directory / "built"
        cluster = f"--initial-cluster={member.name}=https://127.0.0.1:1"
        words = [f"--to-dir={directory}", f"--member={member.name}", cluster]
        steps = agent.command("snapshot", "restore", str(file), *words)
        self.assertIn("Authentication is off", steps)
        self.assertIn("not a whole backup", steps)
        self.assertNotIn(b"planted", (directory / "member/snap/db").read_bytes())
