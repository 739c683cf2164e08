"""etcd's flags become e2d's keys, and give etcd the same flags again."""

import grp
import os
import re
from pathlib import Path
from tempfile import TemporaryDirectory

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.init import settings
from e2d.cli.init.command import init
from e2d.cli.init.etcd_processes import EtcdProcesses, flags_in
from e2d.cli.init.take_over import flags
from e2d.cli.init.take_over.earlier import NodeFiles, is_agents, read_earlier
from e2d.cli.init.take_over.machine import access_commands
from e2d.config.etcd_flags import OWNED_FLAGS
from e2d.model import EtcdMember, MemberID
from tests.packaging.tree import ROOT

HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
USUAL = {
    "listen-client-urls": "http://10.0.0.1:2379,http://127.0.0.1:2379",
    "advertise-client-urls": "http://10.0.0.1:2379",
    "listen-peer-urls": "http://10.0.0.1:2380",
}


def translated(words="", peers=tuple(f"{host}:2380" for host in HOSTS)):
    """The translation for the first of some members."""
    members = [
        EtcdMember(member_id=MemberID(n), name=f"n{n}", peer_urls=(f"http://{peer}",))
        for n, peer in enumerate(peers, start=1)
    ]
    given = USUAL | flags_in(words.split())
    result = flags.Translation()
    flags.add_addresses(result, given, members[0])
    flags.add_members(result, members, members[0])
    flags.add_owned_flags(result, given)
    return result


class FlagTests(SynchronousTestCase):
    """The flags that e2d manages."""

    def node(self, *given):
        """The configuration for an etcd that is not refused."""
        result = translated(*given)
        self.assertEqual(result.refusals, [])
        keys = {**result.keys, "cluster.name": "a", "snapshot.file": "file:///a/"}
        return settings.checked(settings.take_over_text(keys))

    def test_usual(self):
        """The node is paused, creates no cluster, and does not compact either."""
        node = self.node()
        self.assertTrue(node.recovery.observe and node.recovery.require_snapshot)
        self.assertEqual(node.etcd.compaction_interval, 0)
        self.assertEqual(node.required_cluster_size, 3)
        peers = [str(peer) for peer in node.discovery.initial_peers]
        self.assertEqual(peers, [f"{host}:7980" for host in HOSTS])
        self.assertEqual(translated().notes, [])

    def test_compaction(self):
        """A number means hours."""
        for text, seconds in (("1", 3600), ("90m", 5400), ("0", 0)):
            node = self.node(f"--auto-compaction-retention {text}")
            self.assertEqual(node.etcd.compaction_interval, seconds)

    def test_all_addresses(self):
        """An etcd that listens on all addresses goes on doing so."""
        for advertised, expected in (("db:1", "db:1"), ("0.0.0.0:2", "10.0.0.1:2")):
            client = self.node(
                "--listen-client-urls http://0.0.0.0:2"
                f" --advertise-client-urls http://{advertised}"
            ).client
            self.assertEqual(str(client.listen), "0.0.0.0:2")
            self.assertEqual(str(client.advertise), expected)

    def test_names(self):
        """A member keeps its name, and gossips at its address."""
        node = self.node("", ("a:2380", "b:2380", "c:2380"))
        self.assertEqual(str(node.peer.advertise), "a:2380")
        self.assertEqual(str(node.gossip.advertise), "10.0.0.1:7980")

    def test_one_machine(self):
        """Members on one machine get different ports."""
        peers = ("127.0.0.1:3", "127.0.0.1:1", "127.0.0.1:2")
        node = self.node("--listen-peer-urls http://127.0.0.1:3", peers)
        self.assertEqual((node.gossip.listen.port, node.api.addr.port), (7984, 7985))

    def test_others(self):
        """Flags that have a key."""
        node = self.node(
            "--quota-backend-bytes 8589934592 --pre-vote=false --log-level warn"
            " --metrics extensive --listen-metrics-urls http://127.0.0.1:2381"
        )
        etcd = node.etcd
        self.assertEqual((etcd.quota_backend_bytes, etcd.pre_vote), (8 << 30, False))
        self.assertEqual(etcd.log_level, "warn")
        self.assertEqual(etcd.metrics_detail.value, "extensive")
        self.assertEqual(str(node.metrics.endpoint.listen), "127.0.0.1:2381")

    def test_refusals(self):
        """Each says what is in the way."""
        for words, reason in (
            ("--auto-compaction-mode revision --auto-compaction-retention 9", "time"),
            ("--listen-client-urls https://10.0.0.1:2379", "http and https"),
            ("--listen-client-urls http://10.0.0.1:1,unix://a:0", "unix"),
            ("--listen-client-urls http://10.0.0.1:1,http://10.0.1.1:1", "10.0.1.1"),
            ("--listen-client-urls http://0.0.0.0:1,http://127.0.0.1:2", ":2 in"),
            ("--advertise-client-urls http://a:1,http://b:1", "b:1"),
            ("--force-new-cluster", "force"),
        ):
            (refusal,) = translated(words).refusals
            self.assertIn(reason, refusal)

    def test_stricter(self):
        """The example file of etcd turns this check off, which needs no restart."""
        result = translated("--strict-reconfig-check=false")
        self.assertEqual((result.refusals, len(result.notes)), ([], 1))

    def test_none_is_dropped(self):
        """Any other flag that e2d manages is mentioned, unless the data has it."""
        elsewhere = (
            "name|data-dir|wal-dir|config-file|initial-.*|discovery.*|.*-urls|metrics"
            "|(peer-)?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls)"
            "|log-level|pre-vote|auto-compaction-mode"
        )
        for flag in OWNED_FLAGS:
            if not re.fullmatch(elsewhere, flag):
                self.assertNotEqual(translated(f"--{flag} 7"), translated(), flag)


class FileTests(SynchronousTestCase):
    """What is read from this machine."""

    def setUp(self):
        """Make a directory."""
        self.root = Path(self.enterContext(TemporaryDirectory()))

    def test_agents_keys(self):
        """Secrets stay secrets, and key files of one name stay apart."""
        for name in "ab":
            (self.root / name).mkdir()
            (self.root / name / "key").write_text(name * 64)
        path = self.root / "e2d.yaml"
        path.write_text(
            "apiVersion: e2d.crit.sh/v1beta1\nkind: BackupAgent\nportable: true\n"
            "snapshot: {file: 'file:///b/', retention: {daily: 9},"
            f" signingKey: '{'0' * 40}', keyFiles: [a/key, {self.root}/b/key]}}\n"
        )
        self.assertTrue(is_agents(path))
        self.assertFalse(is_agents(ROOT / "packaging/agent/e2d.yaml"))
        files = NodeFiles()
        keys = read_earlier(path).carried_over(files)
        snapshot = settings.checked(settings.take_over_text(keys)).snapshot
        self.assertEqual(snapshot.retention.daily, 9)
        self.assertEqual(snapshot.signing_key.reveal(), "0" * 40)
        names = [name.removeprefix("/etc/e2d/") for name in snapshot.key_files]
        self.assertEqual([files.contents[n] for n in names], [b"a" * 64, b"b" * 64])

    def test_passphrase_stays(self):
        """A file that is added later does not replace a key of the same name."""
        (self.root / "password").write_text("of the backups")
        files = NodeFiles()
        copied = files.copy(str(self.root / "password"))
        added = files.add("pki/password", b"of etcd")
        self.assertEqual(files.contents, {copied: b"of the backups", added: b"of etcd"})

    def test_access(self):
        """A group that can read a file keeps it."""
        self.root.chmod(0o755)
        for name, mode in (("all", 0o644), ("owner", 0o600), ("group", 0o640)):
            (self.root / name).touch()
            (self.root / name).chmod(mode)
        if os.getegid() == 0:
            os.chown(self.root / "group", -1, 1)
        group = grp.getgrgid((self.root / "group").stat().st_gid).gr_name
        self.assertEqual(
            list(access_commands(map(str, self.root.iterdir()))),
            [
                f"usermod -aG {group} e2d",
                f"chgrp e2d {self.root}/owner",
                f"chmod g+r {self.root}/owner",
            ],
        )

    def test_unit(self):
        """The steps never stop a unit that merely started etcd."""
        (self.root / "7").mkdir()
        for group, main, unit in (
            ("system.slice/etcd.service", 1, "etcd"),
            ("system.slice/system-db.slice/db@a.service", 7, "db@a"),
            ("system.slice/cron.service", 1, None),
            ("user.slice/user-0.slice/user@0.service/app.slice/etcd.service", 7, None),
        ):
            (self.root / "7/cgroup").write_text(f"0::/{group}\n")
            (self.root / "7/environ").write_text(f"SYSTEMD_EXEC_PID={main}\0")
            self.assertEqual(EtcdProcesses(str(self.root)).unit_of(7), unit)

    def test_usage(self):
        """Options that do not belong together write nothing."""
        for words in ("--take-over --agent", "--take-over --size 3", "--keys-from a"):
            arguments = [*words.split(), "--out-dir", str(self.root)]
            done = CliRunner().invoke(init, arguments)
            self.assertEqual((done.exit_code, os.listdir(self.root)), (2, []))
            self.assertIn("--take-over", done.output)
