"""A newcomer's first commands, as an ordinary user on a system without apt."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from functools import cache
from pathlib import Path
from tempfile import mkdtemp

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.harness.children import dying_with_parent
from tests.harness.etcd.lines import newest
from tests.harness.packaging.environments import (
    TIMEOUT,
    must,
    run,
    source_copy,
    workshop,
)
from tests.harness.watching import until
from tests.integration.packaging.etcd_releases import NEWEST, publish
from tests.options import long, scaled
from tests.packaging.tree import ROOT

USER = 65534
PYTHON = os.path.realpath(sys.executable)
"""The one that the wheels are built for, outside its virtual environment."""

SYSTEM = f"""
set -e
mkdir layers
mount -t tmpfs tmpfs layers
for place in /usr/bin /etc; do
    layer=$PWD/layers$place
    mkdir -p $layer/upper $layer/work
    mount -t overlay -o lowerdir=$place,upperdir=$layer/upper,workdir=$layer/work \
        overlay $place
done
rm -rf /usr/bin/{{apt*,dpkg*,curl,wget,go,etcd*}} /etc/{{apt,debian_version,os-release}}
echo ID=other >/etc/os-release
echo "127.0.0.1 localhost $HOSTNAME" >/etc/hosts
ip link set lo up
{PYTHON} -u -m http.server --bind 127.0.0.1 --directory served 80 &
wait
"""
"""Changes a private view of this machine, and serves etcd on its only network."""


@cache
def wheels() -> Path:
    """All that ``make`` installs, since the system reaches no index."""
    place, source = workshop() / "all-wheels", source_copy("all-wheels-source")
    command = [sys.executable, "-m", "pip", "wheel", "-q", "--wheel-dir", place]
    command += ["--constraint", ROOT / "tests/constraints.txt"]
    subprocess.run([*command, f"{source}[test]", "wheel"], check=True)
    return place


@cache
def repository() -> Path:
    """A repository of this tree as it is now, with its hidden files."""
    place = workshop() / "whole.git"
    git = ["git", f"--git-dir={place}", "--work-tree=."]
    git += ["-c", "user.name=test", "-c", "user.email=test@localhost"]
    for step in (["init"], ["add", "."], ["commit", "-m", "e2d"]):
        must(run(*git, *step, cwd=ROOT, env={"GIT_CONFIG_GLOBAL": os.devnull}))
    return place


@long
class FreshCloneTests(SynchronousTestCase):
    """Each test has its own clone, mounts, network and processes."""

    def setUp(self) -> None:
        """Clone, and start the system."""
        if run("unshare", "--mount", "--net", "true").code != 0:
            raise SkipTest("making a system without apt needs root")
        user = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
        if run(*user, PYTHON, "-m", "ensurepip", "--version").code != 0:
            raise SkipTest(f"{PYTHON} lacks ensurepip, or only root may run it")
        self.home = Path(mkdtemp(dir=workshop()))
        self.clone = self.home / "e2d"
        must(run("git", "clone", repository(), self.clone))
        (self.home / "runtime").mkdir(mode=0o700)
        publish(self.home / "served", NEWEST, newest().directory)
        must(run("chown", "-R", f"{USER}:{USER}", self.home))
        private = ["--mount-proc", "--net", "--pid", "--kill-child"]
        command = ["unshare", *private, "bash", "-c", SYSTEM]
        self.system = self.start("system", command, "Serving HTTP")

    def start(self, name: str, command: list[str], text: str) -> subprocess.Popen:
        """Start a command, and wait until it has printed this text."""
        with (self.home / f"{name}.log").open("wb") as log:
            child = subprocess.Popen(
                dying_with_parent(command),
                cwd=self.home,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.addCleanup(child.wait)
        self.addCleanup(child.kill)
        until(text, lambda: text in self.log(name) or child.poll(), 3 * TIMEOUT)
        self.assertIn(text, self.log(name))
        return child

    def log(self, name: str) -> str:
        """What a started command has printed."""
        return (self.home / f"{name}.log").read_text()

    def as_user(self, *command: str) -> list[str]:
        """A command as the user types it in the clone."""
        spaces = f"/proc/{self.system.pid}/ns"
        return [
            "nsenter", f"--mount={spaces}/mnt", f"--net={spaces}/net",
            f"--pid={spaces}/pid_for_children", f"--setuid={USER}", f"--setgid={USER}",
            "env", "-i", "--default-signal=INT", f"--chdir={self.clone}",
            "PATH=/usr/bin:/bin", f"PYTHON={PYTHON}", f"HOME={self.home}",
            f"XDG_RUNTIME_DIR={self.home}/runtime", "FETCH_ETCD_URL=http://127.0.0.1",
            "PIP_NO_INDEX=1", f"PIP_FIND_LINKS={wheels()}",
            *command,
        ]  # fmt: skip

    def test_make_run(self) -> None:
        """The downloaded etcd serves until Ctrl-C, and git sees no new file."""
        make = self.start("run", self.as_user("make", "run"), "stop with Ctrl-C")
        self.assertIn('.tar.gz HTTP/1.1" 200', self.log("system"))
        put = self.as_user(f"build/etcd/{NEWEST}/usr/bin/etcdctl", "put", "a", "b")
        until("a write", lambda: run(*put).code == 0, TIMEOUT)
        status = self.as_user(".venv/bin/e2d", "status")
        until("a healthy status", lambda: run(*status).code == 0, TIMEOUT)
        os.killpg(make.pid, signal.SIGINT)
        until("a clean stop", lambda: "Stopped" in self.log("run"), TIMEOUT)
        self.assertEqual((self.clone / "data/member").stat().st_uid, USER)
        self.assertEqual(must(run(*self.as_user("git", "status", "-s"))).out, "")

    def test_make_test(self) -> None:
        """The tests pass, and they find the downloaded etcd."""
        command = self.as_user(f"E2D_TIME_SCALE={scaled(1)}", "make", "test")
        done = must(run(*command, seconds=scaled(2400)))
        self.assertRegex(done.out, r"(?m)^[1-9]\d* passed, 0 failed")
        ask = "from tests.harness.etcd.lines import newest; print(newest().directory)"
        found = must(run(*self.as_user(".venv/bin/python", "-c", ask)))
        self.assertEqual(found.out, f"{self.clone}/build/etcd/{NEWEST}/usr/bin\n")
