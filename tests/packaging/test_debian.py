"""debian/ agrees with setup.cfg."""

from __future__ import annotations

import hashlib
import re
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d import __version__
from tests.packaging.tree import DEBIAN_NAMES, ROOT, lines, setup_cfg


class ControlTests(SynchronousTestCase):
    """debian/control, whose dependencies are written by hand."""

    def test_every_requirement_is_a_dependency(self) -> None:
        """What pip installs for e2d, apt installs too."""
        control = (ROOT / "debian" / "control").read_text(encoding="utf-8")
        wanted = set()
        for requirement in lines(setup_cfg(), "options", "install_requires"):
            found = re.match(r"[A-Za-z0-9.-]+", requirement)
            assert found is not None
            name = found[0].lower()
            wanted.add(f"python3-{DEBIAN_NAMES.get(name, name)}")
        depends = set(re.findall(r"^ (python3-[a-z0-9.-]+)", control, re.MULTILINE))
        self.assertEqual(wanted - depends, set())

    def test_agent_needs_the_libraries_and_no_etcd(self) -> None:
        """Debian's etcd-server would start an etcd beside the user's."""
        _, full, agent = (ROOT / "debian" / "control").read_text().split("\nPackage: ")
        libraries = re.compile(r"^ python3-.*", re.MULTILINE)
        self.assertEqual(libraries.findall(agent), libraries.findall(full))
        relations = re.sub(r"#.*", "", agent.partition("Description:")[0])
        self.assertNotIn("etcd-", relations)

    def test_etcd3_is_not_dropped(self) -> None:
        """dh_python3 silently forgets a dependency that it can't translate."""
        overrides = (ROOT / "debian" / "py3dist-overrides").read_text(encoding="utf-8")
        self.assertEqual(overrides, "python3_etcd3 python3-etcd3\n")

    def test_plugin_cache_is_rebuilt(self) -> None:
        """Else each start as a non-root user complains of a cache it can't write."""
        triggers = (ROOT / "debian" / "e2d.triggers").read_text(encoding="utf-8")
        self.assertEqual(triggers, "activate-noawait twisted-plugins-cache\n")

    def test_version_is_the_same(self) -> None:
        """The newest entry of the changelog is this version."""
        changelog = (ROOT / "debian" / "changelog").read_text(encoding="utf-8")
        self.assertEqual(changelog.split(")")[0], f"e2d ({__version__}")


class PurgeTests(SynchronousTestCase):
    """debian/e2d.postrm with paths of the test's own. The answer is "delete"."""

    def purge(self, *mounts: str) -> bool:
        """Purge with mounts in the data directory; whether the database is left."""
        root = Path(self.mktemp()).resolve()
        database = root / "e2d/member/snap/db"
        database.parent.mkdir(parents=True)
        database.touch()
        table = "".join(f"disk {root}/e2d{path} ext4 rw 0 0\n" for path in mounts)
        (root / "mounts").write_text(table)
        (root / "confmodule").write_text(
            "db_input() { :; }; db_go() { :; }; db_get() { RET=true; }"
        )
        script = (ROOT / "debian/e2d.postrm").read_text()
        script = re.sub("/var/lib|/proc/self|/usr/share/debconf", str(root), script)
        command = ["/bin/sh", "-c", script, "postrm", "purge"]
        done = subprocess.run(command, capture_output=True, text=True, check=True)  # noqa: S603 - our own script
        self.assertEqual("is kept" in done.stdout, database.exists())
        return database.exists()

    def test_own_disk(self) -> None:
        """The data directory may be a mount point, or have one for backups."""
        self.assertFalse(self.purge("", "/members"))

    def test_mount_inside(self) -> None:
        """Nothing is deleted, since that disk may have other files."""
        for path in ("/member", "/member/wal", "/e2d", "/e2d/aside/1/member/wal"):
            self.assertTrue(self.purge(path), path)


class ConffileTests(SynchronousTestCase):
    """The files that users edit."""

    def test_unchanged(self):
        """After any change, dpkg asks a question, and an unattended upgrade fails."""
        for name, released in {
            "packaging/e2d.yaml": "1f26ecf5cb5c7835",
            "packaging/agent/e2d.yaml": "afbe697d2fcacd7d",
        }.items():
            digest = hashlib.sha256((ROOT / name).read_bytes()).hexdigest()
            self.assertEqual(digest[:16], released, name)
