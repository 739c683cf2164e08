"""Machines that see each other's processes, such as containers with ``pid=host``."""

from __future__ import annotations

import subprocess

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase

UNSHARED = ("unshare", "--mount", "--map-root-user")
OWN_DATA = 'mount --bind "$0" "$1" && shift && exec "$@"'


@on_newest_line
class SharedProcessTests(DaemonTestCase):
    """Two e2d whose data is at one path, each in its own file system."""

    def test_etcd_of_another_machine(self, etcd: EtcdLine) -> None:
        """An etcd that another machine left running is not taken for our own."""
        if subprocess.run([*UNSHARED, "true"], check=False).returncode:
            self.skipTest("no mount namespaces here")
        node = self.daemon(etcd)
        volume = node.root / "volume"
        for directory in (volume, node.data):
            directory.mkdir(mode=0o700)
        inside = (*UNSHARED, "sh", "-c", OWN_DATA, str(volume), str(node.data))
        node.start(wrapper=inside)
        node.wait_ready()
        theirs = node.etcd_pid()
        node.kill()

        other = self._at_the_path_of(node)
        other.serve()
        status = other.status()["etcd"]
        self.assertFalse(status["adopted"], status)
        self.assertNotEqual(status["pid"], theirs)

        # Whose data it is finds it, wherever that is mounted.
        other.stop()
        node.configure(dataDir=str(volume))
        node.serve()
        status = node.status()["etcd"]
        self.assertEqual((status["adopted"], status["pid"]), (True, theirs), status)

    def _at_the_path_of(self, node: Daemon) -> Daemon:
        other = self.daemon(node.etcd, dataDir=str(node.data))
        other.data = node.data
        return other
