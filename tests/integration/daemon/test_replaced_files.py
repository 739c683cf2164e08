"""An upgrade replaces the files of a running daemon or agent, as pip and dpkg do."""

from __future__ import annotations

import os
import shutil
import signal
import ssl
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path

from simulation.certificates import TestAuthority
from tests.harness.etcd.lines import newest
from tests.harness.monitoring.hooks import Webhook, appending_to, events_in
from tests.harness.nodes.agents import SECONDS, AgentTestCase
from tests.harness.nodes.daemon import E2D, TWISTD, Daemon, DaemonTestCase
from tests.harness.packaging.bundle import bundle_folder
from tests.harness.ports import free_ports
from tests.harness.stores.s3_server import CREDENTIALS, ROLE, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long
from tests.packaging.tree import ROOT

BROKEN = "raise RuntimeError('the next version')\n"
LIBRARIES = (
    "OpenSSL attr attrs automat boto3 botocore certifi click cryptography etcd3 grpc h2"
    " hpack hyperframe hyperlink idna msgpack prometheus_client service_identity treq"
    " twisted urllib3 yaml zstandard bcrypt"
)
PATHS = ("/", "/metrics", "/status", "/decisions", "/events", "/healthz")


def install(node: Daemon, libraries: str = "") -> dict[str, str]:
    """Give a node its own copy of e2d and of libraries; returns its environment."""
    site = node.root / "site"
    for name in ("e2d", *libraries.split()):
        source = Path(find_spec(name).origin).parent
        copy = shutil.copy2 if name == "e2d" else _copy_code
        ignore = shutil.ignore_patterns("test")
        shutil.copytree(source, site / name, ignore=ignore, copy_function=copy)
    shutil.copytree(ROOT / "twisted", site / "twisted", dirs_exist_ok=True)
    return {"PYTHONPATH": str(site)}


def _copy_code(source: str, target: str) -> None:
    (os.symlink if source.endswith((".so", ".gz")) else shutil.copy2)(source, target)


def replace_files(folder: Path) -> None:
    """Replace each file by one that fails."""
    for path in [each for each in folder.rglob("*") if each.is_file()]:
        path.unlink()
        path.write_text(BROKEN)


class ReplacedFilesTests(AgentTestCase):
    """The old process goes on with its old code."""

    def succeeds(self, node: Daemon, *commands: str) -> None:
        """Run commands."""
        for command in commands:
            done = node.e2d(*command.split())
            self.assertEqual(done.code, 0, (command, done))

    def upgraded(self, node: Daemon) -> None:
        """Start it, and replace e2d and its libraries."""
        directory = node.root / "chat"
        directory.mkdir()
        self.authority = TestAuthority.make(directory, datetime.now(UTC))  # noqa: TID251
        env = {**install(node, LIBRARIES), "SSL_CERT_FILE": str(self.authority.ca)}
        node.start(program=(*E2D, "run", "-v"), env=env)
        node.wait_ready()
        replace_files(node.root / "site")

    def answers(self, node: Daemon) -> None:
        """The API answers, and nothing of the next version was used."""
        answers = {path: node.get(path) for path in PATHS}
        self.assertEqual([path for path in PATHS if answers[path][0] != 200], [])
        self.assertNotIn("the next version", answers["/"][1])
        self.assertNotRegex(node.log(), "the next version|Traceback")

    def gets_hooks(self, node: Daemon) -> None:
        """A reload adds the first hooks, which then get an event, also by HTTPS."""
        leaf = self.authority.issue("chat", names=["127.0.0.1"])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        chat, file = Webhook(tls), node.root / "events"
        self.addCleanup(chat.close)
        hooks = [{"url": chat.url}, {"command": appending_to(file)}]
        node.configure(hooks=[{**e, "events": ["endpoints-changed"]} for e in hooks])
        node.send(signal.SIGHUP)
        until("both hooks ran", lambda: chat.requests and events_in(file))

    def drills(self, node: Daemon) -> None:
        """Wait for a drill that has passed."""
        node.wait_status(
            "a drill has passed",
            lambda status: (status["snapshots"]["drill"] or {}).get("passed"),
            SECONDS,
        )

    def test_daemon(self) -> None:
        """It does its work, and only hands over to an e2d that can start."""
        node = self.daemon(newest())
        self.upgraded(node)
        self.gets_hooks(node)
        self.succeeds(node, "restart --yes")
        self.answers(node)
        etcd, own = node.etcd_pid(), node.root / "site"
        shutil.rmtree(own)
        install(node)
        own.joinpath("e2d/tap/tree.py").write_text(BROKEN)
        refused = node.e2d("reexec")
        self.assertNotEqual(refused.code, 0)
        self.assertRegex(refused.err, r"\A.*cannot start.*the next version.*\n\Z")
        shutil.copy(ROOT / "e2d/tap/tree.py", own / "e2d/tap")
        with own.joinpath("e2d/__init__.py").open("a") as file:
            file.write('__version__ = "99.0.0"\n')
        self.assertIn("99.0.0 has taken over", node.e2d("reexec").out)
        self.assertEqual(node.get("/readyz")[0], 200)
        self.assertEqual(node.etcd_pid(), etcd)

    def test_agent_under_twistd(self) -> None:
        """Its first snapshot, change and drill come after the upgrade."""
        (member,) = self.plain()
        member.kill()
        agent = self.agent(member, snapshot={"drill": {"delay": "1s"}})
        agent.start(program=TWISTD, env=install(agent))
        agent.await_code("E2D-W49")
        replace_files(agent.root / "site")
        member.start()
        self.stored(1, agent)
        self.stored(self.put("second", "2"), agent)
        self.drills(agent)
        self.answers(agent)

    @long
    def test_commands_and_restore(self) -> None:
        """With TLS, gossip and encrypted backups on S3, each command still works."""
        if reason := s3_missing():
            self.skipTest(reason)
        node, s3 = self.daemon(newest()), shared_s3()
        node.configure(
            caCert=f"{node.root}/ca.crt",
            caKey=f"{node.root}/ca.key",
            gossipAddr=f"127.0.0.1:{free_ports(1)[0]}",
            snapshot={
                "file": f"s3://{s3.bucket()}/",
                "s3": {**s3.keys(), "role": ROLE},
                "encryption": True,
                "drill": {"delay": "15s"},
            },
        )
        node.variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": s3.endpoint}
        self.succeeds(node, "certs init")
        self.upgraded(node)
        self.gets_hooks(node)
        etcdctl = (*E2D, "etcdctl", "-c", str(node.config))
        self.assertEqual(node.run(*etcdctl, "put", "kept", "yes").code, 0)
        self.succeeds(node, "snapshot save", "why", "pause", "resume", "defrag --yes")
        self.drills(node)
        self.succeeds(
            node, "gossip keys rotate --generate", "gossip members", "scale 1 --yes"
        )
        self.succeeds(node, "restart --rolling --yes", "certs rotate --dry-run")
        self.assertIn("nobody", node.e2d("member", "remove", "nobody", "--yes").err)
        node.send(signal.SIGSTOP)
        node.kill_etcd()
        shutil.rmtree(node.data / "member")
        node.send(signal.SIGCONT)
        node.wait_status("etcd is down", lambda status: not status["ready"])
        self.succeeds(node, "recover --now --yes")
        self.assertIn("yes", node.run(*etcdctl, "get", "kept").out)
        self.answers(node)


class LauncherTests(DaemonTestCase):
    """The bundle keeps each release in its own folder, and switches a link."""

    @long
    def test_reexec(self) -> None:
        """It follows the link however e2d was started, but not to a broken release."""
        node = self.daemon(newest())
        root = node.root
        shutil.copytree(bundle_folder(), root / "next", symlinks=True)
        shutil.copytree(root / "next/bin", root / "broken/bin", symlinks=True)
        root.joinpath("bin").mkdir()
        root.joinpath("bin/e2d").symlink_to("../current/bin/e2d")
        node.variables = {"PATH": f"{root}/bin:/usr/bin:/bin"}

        def switch(release: Path) -> None:
            root.joinpath("current").unlink(missing_ok=True)
            root.joinpath("current").symlink_to(release)

        for program in (f"{root}/bin/e2d", "bin/e2d", "e2d"):
            switch(bundle_folder())
            pid = node.start(program=(program, "run")).pid
            node.wait_ready()
            etcd = node.etcd_pid()
            switch(root / "broken")
            self.assertIn("cannot start", node.e2d("reexec").err, program)
            switch(root / "next")
            self.assertEqual(node.e2d("reexec").code, 0, program)
            node.wait_ready()
            self.assertIn("/next/", os.readlink(f"/proc/{pid}/exe"))
            self.assertEqual(node.etcd_pid(), etcd)
            node.stop()
