"""Real etcds whose data is restored, and the tools that do it."""

from __future__ import annotations

import json
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

from twisted.internet import reactor  # noqa: TID251 - real processes need the real one
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from e2d.config import HostFacts, load
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import own_etcd_tls
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import EtcdError, IDaemonReactor, IEtcdTools, ReportProgress
from e2d.model import (
    NodeName,
    RestoredData,
    RestoreRequest,
    SnapshotSource,
    SurvivorSource,
)
from e2d.support.machine.threads import SnapshotThreads
from e2d.tap.backups.lazy_restorer import make_restorer
from e2d.tap.backups.tools import make_tools
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds, Node
from tests.harness.watching import PATIENCE, arguments_of

__all__ = ["REACTOR", "ScratchTestCase", "eventually", "processes_in"]


REACTOR = cast("IDaemonReactor", reactor)

_FAST = {"heartbeat-interval": "20", "election-timeout": "200", "bcrypt-cost": "4"}


async def eventually[T](call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call until etcd answers it with something that is true."""
    deadline = REACTOR.seconds() + PATIENCE
    while REACTOR.seconds() < deadline:
        with suppress(EtcdError):
            if answer := await call():
                return answer
        await deferLater(REACTOR, 0.02)
    raise AssertionError(f"{call} still returns {await call()}")


def processes_in(directory: Path) -> list[int]:
    """The processes whose arguments name something in a directory."""
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return [pid for pid in pids if str(directory) in " ".join(arguments_of(pid))]


class ScratchTestCase(TestCase):
    """A cluster, and a node's configuration that fits it."""

    timeout = 180

    def configure(self, line: EtcdLine, *, secure: bool = False, **flags: str) -> None:
        """Prepare a cluster, with more flags; no etcd runs yet."""
        more = {flag.replace("_", "-"): value for flag, value in flags.items()}
        self.etcds = Etcds(line, secure, settings=_FAST | more)
        self.addCleanup(self.etcds.close)
        self.pool = SnapshotThreads(REACTOR)
        self.pool.threads.start()
        self.addCleanup(self.pool.threads.stop)
        self.root = self.etcds.directory
        self.settings: dict[str, Any] = {
            "apiVersion": "e2d.crit.sh/v1beta1",
            "dataDir": str(self.root / "data"),
            "etcd": {"binary": line.binary("etcd")},
        }
        if (security := self.etcds.security) is not None:
            server, root = (
                {"cert": str(each.cert), "key": str(each.key)}
                for each in (security.server, security.root)
            )
            self.settings["caCert"] = str(security.authority.ca)
            self.settings["certs"] = {"server": server, "peer": server, "client": root}

    async def found(self, size: int = 1) -> EtcdClient:
        """Start the cluster, write ``colour``, and return the first member's client."""
        self.etcds.found(size)
        client = self.client(self.etcds.nodes[0])
        await eventually(client.members)
        await eventually(lambda: client.put(b"colour", b"blue", None))
        return client

    def configuration(self) -> Configuration:
        """Of the settings as they are now."""
        host = HostFacts(host_ip="127.0.0.1")
        return load(json.dumps(self.settings), source="test", host=host).configuration

    def tools(self, *, low_priority: bool = False) -> IEtcdTools:
        """With the settings as they are now."""
        configuration = self.configuration()
        return make_tools(configuration, self.pool, low_priority=low_priority)

    def client(self, node: Node) -> EtcdClient:
        """A client of a member."""
        tls = own_etcd_tls(self.configuration())
        client = EtcdClient(REACTOR, self.pool.threads, node.client, tls=tls)
        self.addCleanup(lambda: Deferred.fromCoroutine(client.close()))
        return client

    @property
    def work(self) -> Path:
        """Where the restorer works."""
        return Path(self.settings["dataDir"], "e2d", "restoring")

    async def prepare(
        self,
        source: SnapshotSource | SurvivorSource,
        progress: ReportProgress = lambda _progress: None,
        *,
        old_serves: bool = False,
    ) -> RestoredData:
        """Restore as the member ``new``, with the settings as they are now."""
        request = RestoreRequest(
            source=source,
            name=NodeName("new"),
            peer_url="http://127.0.0.1:0",
            generation=2,
            old_serves=old_serves,
        )
        restorer = make_restorer(REACTOR, self.configuration())
        return await restorer.prepare(request, progress)

    def enable_auth(self) -> None:
        """The user ``root`` has the password ``secret``."""
        self.etcds.etcdctl("user", "add", "root:secret")
        self.etcds.etcdctl("auth", "enable")

    def save(self, *options: str) -> str:
        """Save a snapshot of the first member, and return its path."""
        path = str(self.root / "saved.db")
        self.etcds.etcdctl(*options, "snapshot", "save", path)
        return path
