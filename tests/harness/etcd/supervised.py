"""What the integration tests of the supervisor share."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from random import Random

from attrs import define, field

import treq
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError, ConnectionLost
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.web.client import ResponseFailed, ResponseNeverReceived

from e2d.config.endpoints import Endpoint
from e2d.config.sections.etcd import EtcdOptions, Metrics, MetricsDetail
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.command_line import EtcdSettings
from e2d.etcd.process.crashes import CrashHistory
from e2d.etcd.process.launcher import Launcher
from e2d.etcd.process.lifecycle import SupervisionLimits
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.interfaces import EtcdUnavailable
from e2d.model import (
    Address,
    ChildState,
    ClusterID,
    EtcdRole,
    EtcdStart,
    EtcdStatus,
    InitialState,
    MemberID,
    NodeName,
    Revision,
)
from e2d.support.machine.clock import wall_clock
from tests.harness.ports import free_block
from tests.options import scaled

PORTS = 5

ROOT = Path(__file__).resolve().parents[3]


def options(**changes: object) -> EtcdOptions:
    """Options as the defaults have them, but fast: without fsync."""
    values: dict[str, object] = {
        "binary": None,
        "extra_args": (),
        "env": (),
        "auth": None,
        "quota_backend_bytes": None,
        "compaction_interval": 300.0,
        "log_level": "error",
        "allow_version": (),
        "unsafe_no_fsync": True,
        "disable_pre_vote": False,
        "metrics_detail": MetricsDetail.BASIC,
    }
    return EtcdOptions(**{**values, **changes})  # type: ignore[arg-type]


@define(eq=False)
class Node:
    """
    One data directory and its ports; each `supervisor` is another life of e2d.

    :param port: of clients; the next one is the peers', and the three after it are left
        to the test.
    """

    reactor: object
    binary: str
    directory: str
    port: int = field(factory=lambda: free_block(PORTS))
    metrics: Metrics | None = None
    supervisors: list[EtcdSupervisor] = field(factory=list)

    def settings(self, **changes: object) -> EtcdSettings:
        """How its etcd is run."""
        client = Address("127.0.0.1", self.port)
        peer = Address("127.0.0.1", self.port + 1)
        return EtcdSettings(
            binary=self.binary,
            data_dir=self.directory,
            client=Endpoint(listen=client, advertise=client),
            peer=Endpoint(listen=peer, advertise=peer),
            client_tls=None,
            peer_tls=None,
            metrics=self.metrics,
            options=options(**changes),
            cluster_size=1,
        )

    def start(self) -> EtcdStart:
        """The start of a cluster of one."""
        url = f"http://127.0.0.1:{self.port + 1}"
        return EtcdStart(
            name=NodeName("n1"),
            peers=((NodeName("n1"), url),),
            token="0123456789abcdef",
            state=InitialState.NEW,
        )

    def supervisor(
        self,
        expected_member: Callable[[], MemberID | None] = lambda: None,
        **changes: object,
    ) -> EtcdSupervisor:
        """A new e2d's supervisor of it."""
        os.makedirs(self.directory, mode=0o700, exist_ok=True)
        launcher = Launcher(
            self.reactor,
            RecordStore(os.path.join(self.directory, "e2d"), self.run_in_pool),
            self.run_in_pool,
            self.settings(**changes),
            environment=os.environ,
            make_id=lambda: os.urandom(8).hex(),
            crash_history=CrashHistory(wall_clock, str, str),
        )
        supervisor = EtcdSupervisor(
            self.reactor,
            self.probe,
            self.run_in_pool,
            launcher,
            random=Random(1),
            expected_member=expected_member,
            limits=SupervisionLimits(health_check_seconds=0.2, stop_seconds=5.0),
        )
        self.supervisors.append(supervisor)
        return supervisor

    def run_in_pool[T](self, function: Callable[[], T]) -> Deferred[T]:
        """In the reactor's own threads."""
        pool = self.reactor.getThreadPool()
        return deferToThreadPool(self.reactor, pool, function)

    async def post(self, path: str, body: object) -> dict:
        """Ask etcd through its JSON gateway; who is to wait less gives it up."""
        url = f"http://127.0.0.1:{self.port}/v3/{path}"
        try:
            response = await treq.post(
                url, json.dumps(body).encode(), timeout=scaled(30), persistent=False
            )
            return json.loads(await response.content())
        except (
            ConnectError,
            ConnectionLost,
            ResponseFailed,
            ResponseNeverReceived,
        ) as error:
            raise EtcdUnavailable(url, str(error)) from error

    async def probe(self) -> EtcdStatus:
        """What etcd says of itself."""
        answer = await self.post("maintenance/status", {})
        header = answer.get("header", {})
        if "member_id" not in header:
            raise EtcdUnavailable(str(self.port), str(answer))
        leader = int(answer.get("leader", 0))
        return EtcdStatus(
            cluster_id=ClusterID(int(header["cluster_id"])),
            member_id=MemberID(int(header["member_id"])),
            leader=MemberID(leader) if leader else None,
            role=EtcdRole.VOTER,
            revision=Revision(int(header.get("revision", 1))),
            raft_term=int(header.get("raft_term", 0)),
            raft_index=int(answer.get("raftIndex", 0)),
            raft_applied_index=None,
            version=answer.get("version", ""),
            db_size_bytes=int(answer.get("dbSize", 0)),
            db_size_in_use_bytes=None,
        )

    async def until(
        self,
        supervisor: EtcdSupervisor,
        wanted: type[ChildState],
        seconds: float = scaled(60),
    ) -> ChildState:
        """The supervisor's state, once it is of a kind; at most so long."""
        reached: Deferred[None] = Deferred()

        def look() -> None:
            if isinstance(supervisor.state(), wanted) and not reached.called:
                reached.callback(None)

        supervisor.subscribe(look)
        look()
        reached.addTimeout(seconds, self.reactor)
        await reached
        return supervisor.state()

    async def rest(self, seconds: float) -> None:
        """Let real time pass."""
        await deferLater(self.reactor, seconds)

    async def end(self) -> None:
        """Stop whatever runs."""
        for supervisor in reversed(self.supervisors):
            await supervisor.stop()
