"""
Drills and restores give nothing to other users, and leave nothing after a kill.

E2d runs with the umask 0 in a directory that all may enter. A wrapper of etcd stops e2d
whenever it starts a temporary etcd, until the test has looked.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
from pathlib import Path

from tests.harness.etcd.etcds import Security
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.machines.other_user import (
    NOBODY,
    family_of,
    listeners_of,
    open_to_nobody,
)
from tests.harness.nodes.daemon import E2D, DaemonTestCase
from tests.harness.ports import free_ports
from tests.harness.snapshots.drills import ONCE, passed
from tests.harness.watching import PATIENCE, is_running, until
from tests.options import long

SECRET = "the-secret-value"
DRILL = ("snapshot", "verify", "--drill")
LAX = ("sh", "-c", 'umask 0; exec "$@"', "-")

HOLDING_ETCD = """#!/bin/sh
case "$*" in *://peer:0*)
    read -r _ _ _ e2d _ < /proc/$PPID/stat
    kill -STOP "$e2d"
    touch "{tools}/held-$e2d-$$" ;;
esac
exec {etcd} "$@"
"""


class Case(DaemonTestCase):
    """One node with an encrypted backup of `SECRET`."""

    skip = None if os.geteuid() == 0 else "only root can act as another user"
    timeout = 600

    def backed_up(self, etcd, *, secure=False) -> None:
        """Start it. All that the test itself writes goes into `tools`."""
        self.node = node = self.daemon(etcd)
        self.tools, self.tmp, self.store = (
            node.root / name for name in ("tools", "tmp", "store")
        )
        for directory in (node.root, self.tools, self.tmp, self.store):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o755)
        node.variables = {"TMPDIR": str(self.tmp), "PYTHONDONTWRITEBYTECODE": "1"}
        node.program = (*LAX, *E2D)
        wrapper, key = self.tools / "etcd", self.tools / "key"
        script = HOLDING_ETCD.format(tools=self.tools, etcd=etcd.binary("etcd"))
        wrapper.write_text(script)
        wrapper.chmod(0o755)
        key.touch(0o600)
        key.write_text("ab" * 32)
        shutil.copy(etcd.binary("etcdctl"), self.tools)
        (self.metrics,) = free_ports(1)
        node.configure(
            etcd={"binary": str(wrapper)},
            metrics={"addr": f"127.0.0.1:{self.metrics}"},
            snapshot={
                "file": f"file://{self.store}/",
                "encryption": True,
                "keyFiles": str(key),
                "drill": {"enabled": False},
            },
        )
        self.credentials = self.with_tls() if secure else []
        node.serve()
        self.assertEqual(node.etcdctl(*self.credentials, "put", "key", SECRET).code, 0)
        self.assertEqual(node.e2d("snapshot", "save").code, 0)
        # So a refusal of the same client is the temporary etcd's doing.
        self.assertTrue(self.reads(f"tcp://{node.endpoint}", self.credentials, NOBODY))

    def with_tls(self):
        """Configure it, and return the flags for a certificate that ``nobody`` has."""
        security = Security.make(self.tools)
        server, root = (
            {"cert": str(leaf.cert), "key": str(leaf.key)}
            for leaf in (security.server, security.root)
        )
        ca, leaf = security.authority.ca, security.nobody
        certs = {"server": server, "peer": server, "client": root}
        self.node.configure(caCert=str(ca), certs=certs)
        for path in (ca, leaf.cert, leaf.key):
            path.chmod(0o644)
        return [f"--cacert={ca}", f"--cert={leaf.cert}", f"--key={leaf.key}"]

    def reads(self, listener, credentials, user) -> bool:
        """Whether a plain etcdctl gets the secret."""
        directory, endpoint = "/", listener.removeprefix("tcp://")
        if listener.startswith("unix://"):
            directory, name = os.path.split(listener.removeprefix("unix://"))
            endpoint = f"{'unixs' if credentials else 'unix'}://{name}"
        if credentials:
            credentials = [*credentials, "--insecure-skip-tls-verify"]
        command = [self.tools / "etcdctl", f"--endpoints={endpoint}", *credentials]
        done = subprocess.run(
            [*command, f"--command-timeout={PATIENCE}s", "get", "key"],
            cwd=directory,
            env={},
            user=user,
            group=user,
            extra_groups=[],
            capture_output=True,
            check=False,
        )
        return SECRET.encode() in done.stdout

    def spawn(self, *words):
        """Start a command."""
        node = self.node
        with (node.root / "commands.log").open("ab") as log:
            process = subprocess.Popen(
                [*node.program, *words, "-c", str(node.config)],
                cwd=self.tmp,
                env=node.environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def held(self):
        """Wait for a temporary etcd, and return the ids of its e2d and of itself."""
        (note,) = until("a temporary etcd", lambda: list(self.tools.glob("held-*")))
        note.unlink()
        return map(int, note.name.split("-")[1:])

    def look(self) -> None:
        """The next temporary etcd serves the secret to its owner alone."""
        e2d, etcd = self.held()
        node, credentials = self.node, self.credentials
        directory = Path(f"/proc/{etcd}/cwd").resolve()
        if (directory / "ca").exists():  # made for this drill
            credentials = [f"--{name}={directory / name}" for name in ("cert", "key")]
        (client,) = until(
            "it listens",
            lambda: [url for url in listeners_of(etcd) if "/peer:" not in url],
        )
        self.assertTrue(self.reads(client, credentials, 0))

        ports = (node.client, node.peer, node.api, self.metrics)
        configured = {f"tcp://127.0.0.1:{port}" for port in ports}
        listeners = {url for pid in family_of(e2d) for url in listeners_of(pid)}
        self.assertIn(client, listeners)
        reached = open_to_nobody(listeners)
        if client in reached:
            self.assertFalse(self.reads(client, self.credentials, NOBODY), "it reads")
        self.assertEqual(reached, configured & listeners)
        self.assertIn(directory / "member/snap/db", self.copies())
        self.look_at_files()
        os.kill(e2d, signal.SIGCONT)

    def look_at_files(self) -> None:
        """Only what the test has made is open."""
        root = self.node.root
        own = {self.node.config, *root.glob("*.log"), *self.tools.rglob("*")}
        reached = open_to_nobody(set(root.rglob("*")) - own)
        self.assertEqual(reached, {str(self.tools), str(self.tmp), str(self.store)})

    def copies(self):
        """The files with the secret, apart from the member's own."""
        found = []
        for folder, _, names in os.walk(self.node.root):
            if not folder.startswith((f"{self.node.data}/member", str(self.tools))):
                for path in (Path(folder, name) for name in names):
                    with contextlib.suppress(FileNotFoundError):
                        if path.is_file() and SECRET.encode() in path.read_bytes():
                            found.append(path)
        return found

    def watch(self, *words, etcds=1) -> None:
        """Run a command, and look at each of its temporary etcds."""
        process = self.spawn(*words)
        for _ in range(etcds):
            self.look()
        self.assertEqual(process.wait(PATIENCE), 0)
        self.look_at_files()

    def lose_disk(self) -> None:
        """Only the store is left."""
        self.node.stop()
        for directory in (self.node.data, self.node.root / "state"):
            shutil.rmtree(directory)

    def kill_drill(self) -> None:
        """SIGKILL a drill by hand, with its process group; no copy stays."""
        self.spawn(*DRILL)
        e2d, _ = self.held()
        family = family_of(e2d)
        self.assertTrue(self.copies())
        os.killpg(e2d, signal.SIGKILL)
        until("its processes have ended", lambda: not any(map(is_running, family)))
        self.assertEqual((self.copies(), os.listdir(self.tmp)), ([], []))


class ShortTests(Case):
    """With the newest etcd."""

    def test_without_tls(self) -> None:
        """A drill on a machine that only tests backups, and a restore there."""
        self.backed_up(newest())
        self.lose_disk()
        self.watch(*DRILL, etcds=2)
        self.kill_drill()
        self.watch("snapshot", "restore", "--yes", "--now")

    def test_with_tls(self) -> None:
        """A drill and a restore beside a member; a client certificate does not help."""
        self.backed_up(newest(), secure=True)
        self.watch(*DRILL, etcds=2)
        self.watch("snapshot", "restore", "--yes", "--now")

    def test_without_certificates(self) -> None:
        """A machine with only the CA drills, and says what it could not test."""
        self.backed_up(newest(), secure=True)
        self.lose_disk()
        node, flags = self.node, {"client-crl-file": "missing.crl"}
        for role in ("server", "client"):
            os.unlink(node.keys["certs"][role]["cert"])
        node.configure(etcd={**node.keys["etcd"], "extraArgs": flags})
        self.watch(*DRILL, etcds=2)
        self.assertIn("does not test", (node.root / "commands.log").read_text())


@long
@on_each_line
class AllKindsTests(Case):
    """Each kind of temporary etcd. That of a survivor is in ``test_survivors``."""

    def all_kinds(self) -> None:
        """By hand, of a file, automatic, the daemon's, an agent's."""
        node = self.node
        self.watch(*DRILL, etcds=2)
        self.watch("snapshot", "fetch", "--output=fetched.db", etcds=0)
        self.watch("snapshot", "restore", "./fetched.db", "--yes", "--now")
        node.wait_ready()
        self.assertEqual(node.e2d("snapshot", "save").code, 0)

        self.lose_disk()
        node.configure(snapshot={**node.keys["snapshot"], "drill": ONCE})
        node.start()
        for _ in range(3):  # one of the restore, and two of the drill
            self.look()
        passed(node)

        # An agent starts a third etcd only if there is history to compact.
        for _ in range(10):
            put = node.etcdctl(*self.credentials, "put", "large", "x" * 100_000)
            self.assertEqual(put.code, 0)
        self.assertEqual(node.e2d("snapshot", "save").code, 0)
        node.kill()  # its etcd goes on
        node.configure(kind="BackupAgent", dataDir=str(node.data / "agent"))
        node.configure(peerAddr=None, unsafeNoFsync=None, metrics=None)
        if self.credentials:
            node.configure(certs={"client": node.keys["certs"]["client"]})
        self.watch(*DRILL, etcds=3)

    def test_without_tls(self, etcd) -> None:
        """None has a port."""
        self.backed_up(etcd)
        self.all_kinds()

    def test_with_tls(self, etcd) -> None:
        """None lets the cluster's clients in."""
        self.backed_up(etcd, secure=True)
        self.all_kinds()


@long
class KillTests(Case):
    """SIGKILL for commands."""

    def setUp(self) -> None:
        """The node runs."""
        self.backed_up(newest())

    def test_drill_beside_a_daemon(self) -> None:
        """Its files do not wait for the daemon's next start."""
        self.kill_drill()

    def test_all_processes_of_a_drill(self) -> None:
        """The next drill deletes its files, but not those of one that runs."""
        self.lose_disk()
        running = self.spawn(*DRILL)
        self.held()
        self.spawn(*DRILL)
        killed, _ = self.held()
        family = family_of(killed)
        for pid in reversed(family):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        until("they have ended", lambda: not any(map(is_running, family)))
        self.assertEqual(len(os.listdir(self.tmp)), 2)
        self.watch(*DRILL, etcds=2)
        self.assertEqual(len(os.listdir(self.tmp)), 1)
        running.send_signal(signal.SIGCONT)
        self.look()
        self.assertEqual((running.wait(PATIENCE), os.listdir(self.tmp)), (0, []))

    def test_fetch(self) -> None:
        """Nothing stays of a fetch that waits for the store."""
        self.lose_disk()
        for path in self.store.rglob("*.snap"):  # a lease makes others wait in open(2)
            held = os.open(path, os.O_RDONLY)
            self.addCleanup(os.close, held)
            fcntl.fcntl(held, fcntl.F_SETSIG, signal.SIGURG)
            fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        process = self.spawn("snapshot", "fetch", "--output=fetched.db")

        def writes() -> bool:
            files = map(os.path.realpath, Path(f"/proc/{process.pid}/fd").iterdir())
            return any(file.startswith(f"{self.tmp}/") for file in files)

        until("it has opened its file", writes)
        process.kill()
        process.wait()
        self.assertEqual(os.listdir(self.tmp), [])

    def test_restore(self) -> None:
        """The daemon finishes a restore of a file, and deletes the copies."""
        self.lose_disk()
        file = max(self.store.rglob("*.snap"))
        process = self.spawn("snapshot", "restore", str(file), "--yes", "--now")
        _, etcd = self.held()
        process.kill()
        until("its etcd has ended", lambda: not is_running(etcd))
        self.look_at_files()
        self.node.start()
        self.look()
        self.node.wait_ready()
        until("the copies are deleted", lambda: not self.copies())
