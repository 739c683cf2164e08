"""A machine with processes, mounts and a network of its own, and so no other etcd."""

import json
import shlex
import shutil
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from tempfile import mkdtemp

from simulation.certificates import TestAuthority
from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import newest
from tests.harness.machines.network import namespaces_missing
from tests.harness.nodes.agents import SECONDS
from tests.harness.watching import until
from tests.packaging.tree import ROOT

HOST = "10.77.0.1"

_UNSHARE = ("unshare", "--pid", "--mount-proc", "--kill-child")
_BOOT = f"""
read -r store programs
mount --bind "$store" /mnt
mkdir etc lib srv bin
cp -a /etc/alternatives /etc/ld.so.cache etc/ || true
printf '%s:x:%s:%s::/:\\n' root 0 0 etcd 900 900 alice 1000 1000 e2d 901 901 \\
    >etc/passwd
printf '%s:x:%s:\\n' root 0 etcd 900 e2d 901 >etc/group
printf '127.0.0.1 localhost\\n{HOST} db1\\n' >etc/hosts
mount --bind -o ro "$programs" bin
mount --bind etc /etc
mount --bind lib /var/lib
mount --bind srv /srv
mount -t tmpfs none /run
ip link set lo up
ip link show eth0 >/dev/null 2>&1 || ip address add {HOST}/32 dev lo
echo up
read -r _
"""
"""The first process. When its input ends, the kernel ends all others."""


class IsolatedMachine:
    """
    Its ``/etc``, ``/var/lib`` and ``/srv`` are its own; ``/mnt`` is the store.

    :param place: its place in a `Network`; without one, it reaches no other machine.
    """

    def __init__(self, line, store, place=None) -> None:
        unshare = place.command(*_UNSHARE) if place else (*_UNSHARE, "--net")
        self.disk = Path(mkdtemp(prefix="e2d-isolated-"))
        self.disk.chmod(0o755)
        self._first = subprocess.Popen(
            [*unshare, "bash", "-ec", _BOOT],
            cwd=self.disk,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        print(store, line.directory, file=self._first.stdin, flush=True)
        assert self._first.stdout.readline() == "up\n"

    def path(self, absolute):
        """One of its files, for the test."""
        return Path(f"/proc/{self._first.pid}/root{absolute}")

    def run(self, line):
        """Run a line in ``/srv``."""
        spaces = f"/proc/{self._first.pid}/ns"
        enter = ["nsenter", f"--pid={spaces}/pid_for_children"]
        enter += [f"--net={spaces}/net", f"--mount={spaces}/mnt"]
        programs = f"{self.disk}/bin:{Path(sys.executable).parent}"
        return subprocess.run(
            [*enter, "bash", "-ec", f"cd /srv; {line}"],
            env={
                "PATH": f"{programs}:/usr/sbin:/usr/bin:/sbin:/bin",
                "PYTHONPATH": str(ROOT),
                "HOME": "/srv",
                "XDG_RUNTIME_DIR": "/run",
                "LC_ALL": "C.UTF-8",
                "AWS_EC2_METADATA_DISABLED": "true",
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=SECONDS,
            check=False,
        )

    def sh(self, line):
        """The same, but it has to succeed; what it printed."""
        done = self.run(line)
        assert done.returncode == 0, f"{line}\n{done.stdout}"
        return done.stdout

    def start(self, line, ready="serving client"):
        """Start a server, wait for words in its log, and return its pid there."""
        log = self.sh("mktemp -p /srv XXXXXX.log").strip()
        pid = int(self.sh(f"bash -ec {shlex.quote(line)} >{log} 2>&1 & echo $!"))

        def is_ready():
            text = self.path(log).read_text()
            assert self.path(f"/proc/{pid}").exists(), text
            return ready in text

        until(f"{line} is ready", is_ready, SECONDS)
        return pid

    def status(self):
        """That of e2d's API; None while it does not answer."""
        request = "exec 3<>/dev/tcp/127.0.0.1/7981; printf 'GET /status HTTP/1.0"
        done = self.run(request + r"\r\n\r\n' >&3; cat <&3")
        return None if done.returncode else json.loads(done.stdout.split("\n\n", 1)[1])

    def authority(self, directory):
        """Make a CA, ``ca.crt`` in a new directory."""
        self.path(directory).mkdir(parents=True)
        now = datetime.now(UTC)  # noqa: TID251 - etcd looks at the real date
        return TestAuthority.make(self.path(directory), now)

    def close(self) -> None:
        """End all its processes, and lose its disk. Idempotent."""
        if self._first.returncode is None:
            self._first.communicate(timeout=SECONDS)
            shutil.rmtree(self.disk)


class IsolatedTestCase(SynchronousTestCase):
    """Its machines share one store."""

    skip = namespaces_missing()

    def setUp(self) -> None:
        """Make the store."""
        self.store = Path(mkdtemp(prefix="e2d-store-"))
        self.addCleanup(shutil.rmtree, self.store)

    def boot(self, line=None, place=None):
        """A new machine, with that line of etcd."""
        machine = IsolatedMachine(line or newest(), self.store, place)
        self.addCleanup(machine.close)
        return machine
