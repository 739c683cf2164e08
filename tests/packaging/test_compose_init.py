"""What ``deploy/compose/init.sh`` refuses, and what it finishes after Ctrl-C."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.options import slow
from tests.packaging.tree import ROOT

WRITE_NODE = "mkdir node; touch node/e2d.yaml"


def run_script(top: Path, programs: Path, project: str) -> subprocess.CompletedProcess:
    """Run ``init --help`` on directories in place of its mounts."""
    script = (ROOT / "deploy/compose/init.sh").read_text()
    script = script.replace("cd /compose", "").replace("/var/lib/e2d", '"$0"')
    script = script.replace("/volumes/", f'"{top}"/others/')
    path = f"{programs}:{os.environ['PATH']}"
    return subprocess.run(  # noqa: S603 - our own script
        ["/bin/sh", "-c", script, top / "volume", "--help"],
        env={"PATH": path, "E2D_COMPOSE_PROJECT": project},
        cwd=top,
        capture_output=True,
        text=True,
        check=False,
        start_new_session=True,
    )


@slow
class VolumeTests(SynchronousTestCase):
    """The script looks at the checkout and at the nodes' volumes."""

    def refusal(self, name: str = "", project: str = "e2d", env: str = "") -> str:
        """The errors of ``init --help``, with a directory in the volume, and .env."""
        top = Path(self.mktemp()).absolute()
        (top / "volume" / name).mkdir(parents=True)
        (top / ".env").write_text(env)
        return run_script(top, Path(sys.executable).parent, project).stderr

    def test_data(self) -> None:
        """A node's data is refused."""
        self.assertIn("data already exists", self.refusal("data"))

    def test_other_volume(self) -> None:
        """So is the data of another node, if the first one's volume is new."""
        self.assertIn("member already exists", self.refusal("../others/2/member"))

    def test_halted_node(self) -> None:
        """The records of a node that never had a member are no data."""
        self.assertEqual(self.refusal("data/e2d"), "")

    def test_lost_member(self) -> None:
        """Those of a member are, even without etcd's files."""
        for record in ("member", "joining"):
            self.assertIn("data already exists", self.refusal(f"data/e2d/{record}"))

    def test_other_checkout(self) -> None:
        """Checkouts share a project's name, so the volume may be another cluster's."""
        warning = "(?s)another checkout.*COMPOSE_PROJECT_NAME.*DELETING"
        self.assertRegex(self.refusal("data"), warning)

    def test_other_project(self) -> None:
        """Only the project of the checkout may change its .env."""
        self.assertIn("COMPOSE_PROJECT_NAME=two", self.refusal(project="two"))
        for line in ("COMPOSE_PROJECT_NAME=two", 'export COMPOSE_PROJECT_NAME="two"'):
            self.assertEqual(self.refusal(project="two", env=line), "")
            self.assertIn("project two", self.refusal(env=line))
            self.assertEqual(self.refusal(env=f"# {line}"), "")

    def test_keys_of_1_5(self) -> None:
        """Nothing says whose they are, so a warning precedes the advice to delete."""
        self.assertRegex(self.refusal("../config/pki"), "(?s)compose ls.*DELETING")

    def test_killed_command(self) -> None:
        """What a killed drill has left is no reason to delete the backups' volume."""
        self.assertEqual(self.refusal("e2d-temporary-00000000-0123456789abcdef"), "")


class FinishingTests(SynchronousTestCase):
    """Other programs stand in for ``e2d init``, and for ``chown``, which needs root."""

    def checkout(self, *directories: str, **programs: str) -> Path:
        """A checkout with these directories, and these shell scripts in ``bin``."""
        top = Path(self.mktemp()).absolute()
        for name in ("bin", *directories):
            (top / name).mkdir(parents=True)
        for name, text in programs.items():
            (top / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
            (top / "bin" / name).chmod(0o755)
        return top

    def test_kept_keys(self) -> None:
        """``e2d init`` learns of all volumes, and its refusal leaves no trace."""
        refusing = 'echo "$E2D_COMPOSE_VOLUMES"; exit 1'
        top = self.checkout("keep", "volume/member", "others/1/member", e2d=refusing)
        done = run_script(top, top / "bin", "e2d")
        self.assertEqual(done.returncode, 1, done)
        self.assertEqual(done.stdout.split(), [f"{top}/volume", f"{top}/others/1"])
        self.assertFalse((top / ".env").exists())

    def test_interrupted(self) -> None:
        """Once node/ is written, Compose does not start the nodes without TLS."""
        top = self.checkout(
            e2d=f"{WRITE_NODE}; kill -INT 0", chown="kill -INT 0; echo >>given"
        )
        done = run_script(top, top / "bin", "e2d")
        self.assertEqual(done.returncode, 130)
        self.assertIn("E2D_CONFIG=./node", (top / ".env").read_text())
        self.assertTrue((top / "node/compose.env").exists())
        self.assertEqual((top / "given").read_text(), "\n\n\n")

    def test_private(self) -> None:
        """Other users can read none of the files that may get a secret."""
        top = self.checkout(e2d=WRITE_NODE, chown="")
        (top / ".env").touch(0o644)
        self.assertEqual(run_script(top, top / "bin", "e2d").returncode, 0)
        names = (".env", "node", "node/e2d.yaml")
        modes = [(top / name).stat().st_mode & 0o7777 for name in names]
        self.assertEqual(modes, [0o600, 0o2750, 0o640])
