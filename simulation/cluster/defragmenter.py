"""The fake of `IDefragmenter`, for one run of e2d on a simulated machine."""

from __future__ import annotations

from attrs import define, field

from twisted.internet.task import deferLater
from zope.interface import implementer

from e2d.interfaces import EtcdRefused, IDefragmenter, IEtcdClient, JobFailed
from e2d.model.maintenance import Space
from simulation.cluster.calls import Caller
from simulation.etcd.process import Machine

__all__ = ["FakeDefragmenter"]


@implementer(IDefragmenter)
@define(eq=False)
class FakeDefragmenter:
    """
    The offline tool dies with its daemon, and goes on while that is stopped.

    :ivar tool_runs: whether the offline tool does, unless the daemon is dead.
    :ivar busy: whether a call of `online` or `offline` is under way.
    """

    _daemon: Caller
    _machine: Machine
    _client: IEtcdClient
    tool_runs: bool = field(default=False, init=False)
    busy: bool = field(default=False, init=False)

    async def space(self) -> Space:
        """See `IDefragmenter.space`."""
        machine = self._machine
        process = machine.process
        return Space(
            quota_bytes=(process or machine).quota_bytes,
            free_bytes=machine.free_bytes,
            snapshot_open=bool(process and process.node and process.node.streams),
            defragmenting=self.busy,
        )

    async def offline_problem(self) -> str | None:
        """None. It takes a request to find that out."""
        await self._client.status()
        return None

    async def online(self) -> None:
        """See `IDefragmenter.online`."""
        if (await self.space()).snapshot_open:
            words = "a snapshot of this member is being taken"
            raise EtcdRefused("FAILED_PRECONDITION", words)
        self.busy = True
        try:
            await self._client.defragment()
        finally:
            self.busy = False

    async def offline(self) -> None:
        """See `IDefragmenter.offline`."""
        daemon = self._daemon
        world, machine = daemon.simulation.world, self._machine
        data = machine.mount.disk.etcd
        assert data is not None
        self.busy = self.tool_runs = True
        try:
            await deferLater(world.clock, world.defrag_seconds(data.node))
        finally:
            self.busy = self.tool_runs = False
        store = data.node.replica.store
        fits = machine.free_bytes >= store.in_use_bytes
        if fits and not daemon.dead:
            store.defragment()
        await daemon.running()
        if not fits:
            raise JobFailed("no space left on device")
