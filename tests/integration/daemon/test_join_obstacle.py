"""The checks of disk and network behind ``e2d wait --for joined``."""

from __future__ import annotations

import socket
from types import SimpleNamespace

from e2d.etcd.process.preflight import join_obstacle
from e2d.etcd.process.procfs import Processes
from tests.harness.cases import SynchronousTestCase


def obstacle(data_dir=".", urls=(), size_bytes=0):
    """The obstacle for a node that listens nowhere."""
    settings = SimpleNamespace(data_dir=data_dir, listen_addresses=())
    return join_obstacle(settings, urls, size_bytes, Processes())


class JoinObstacleTests(SynchronousTestCase):
    """Real files and sockets."""

    def test_small_disk(self):
        """The cluster's data has to fit."""
        self.assertIn("free", obstacle(size_bytes=1 << 60))

    def test_unwritable(self):
        """Free room is not enough: a file has to be written."""
        self.assertIn("write", obstacle(data_dir=__file__))

    def test_peer_port(self):
        """Each member's peer port has to accept a connection."""
        with socket.socket() as member:
            member.bind(("127.0.0.1", 0))
            url = f"https://127.0.0.1:{member.getsockname()[1]}"
            self.assertIn(url, obstacle(urls=[url]))
            member.listen()
            self.assertIsNone(obstacle(urls=[url]))
