"""
Restores etcd's data into a data directory while no e2d daemon runs on it.

This uses the daemon's own restore code, without gossip, and stops once the data is in
place. The daemon finishes the restore at its next start.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager

from attrs import evolve, frozen

from twisted.internet.task import deferLater

from e2d.advice import Advice
from e2d.cluster.policy import Policy
from e2d.cluster.recovery.rules import advance_recovery, what_recovery_awaits
from e2d.cluster.recovery.steps import DiscardRestore, RecoveryStep, StartJob
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt
from e2d.cluster.trust.plaintext import belongs_on_loopback
from e2d.config.host_addresses import MissingAddress
from e2d.config.loading import Loaded
from e2d.config.own_address import ON_LOOPBACK
from e2d.host.address import remember_address
from e2d.host.facts import host_with
from e2d.interfaces import ClusterChangeRefused, IDaemonReactor, ReportProgress
from e2d.loop.membership_changes import StepRefused
from e2d.loop.recovery_orders import RecoveryOrders
from e2d.model import JobKind, RestorePhase, StoreState
from e2d.support.services import ResourceService, finish_first
from e2d.support.tree import OrderedServices, leaves
from e2d.tap.configuration import policy_of
from e2d.tap.loop import Loop, default_name
from e2d.tap.process import Process
from e2d.tap.settings import Settings
from e2d.tap.tree import node_tree

_POLL_SECONDS = 0.1
_STORE_SECONDS = 30.0


@asynccontextmanager
async def offline_node(
    reactor: IDaemonReactor, loaded: Loaded
) -> AsyncIterator[OfflineNode]:
    """
    Lock the data directory for a ``with`` block, and yield a node that restores into
    it.

    :raises DataDirectoryError: it is in use, or the disk fails.
    :raises ClusterChangeRefused: the node's address is missing.
    """
    configuration = loaded.configuration
    address = configuration.address
    if isinstance(address, MissingAddress) and not address.is_named:
        raise ClusterChangeRefused(
            f"nothing was restored: e2d would be {address.reason}; {address.remedy}"
        )
    alone = evolve(
        configuration,
        override_name=configuration.override_name or default_name(configuration),
        gossip_ring=evolve(configuration.gossip_ring, enabled=False, compat=None),
    )
    settings = Settings(reactor, evolve(loaded, configuration=alone))
    tree = OrderedServices(node_tree(Process(reactor=reactor, settings=settings)))
    # Without gossip, a peer's silence proves nothing. The operator need not resume.
    policy = evolve(
        policy_of(alone),
        discovery_keys=(),
        recovery_after=None,
        starts_paused=False,
        restores_snapshots=False,
        restores_from_survivors=False,
    )
    async with AsyncExitStack() as started:
        # Only the passive services: the lock, threads and connections.
        for service in leaves(tree):
            if isinstance(service, ResourceService):
                service.startService()
                started.push_async_callback(service.stopService)
        if not isinstance(address, MissingAddress):
            remember_address(configuration.data_dir, address)
        node = OfflineNode(reactor, tree.getServiceNamed("loop"), policy)
        if not (policy.stays_local and belongs_on_loopback(await node.with_store())):
            yield node
            return
    async with offline_node(reactor, loaded.on_host(host_with(ON_LOOPBACK))) as node:
        yield node


@frozen(eq=False, repr=False)
class OfflineNode:
    """Runs the steps of a restore from the command line, while no daemon is running."""

    _reactor: IDaemonReactor
    _loop: Loop
    _policy: Policy

    @property
    def orders(self) -> RecoveryOrders:
        """The object that previews and records the operator's restore command."""
        return RecoveryOrders(situation=self.with_store, runner=self._loop.recovery)

    async def _observe(self) -> Situation:
        return Situation(await self._loop.observer.observe(None), self._policy)

    async def with_store(self) -> Situation:
        """Observe the node, after a limited wait for the store's first answer."""
        deadline = self._reactor.seconds() + _STORE_SECONDS
        while True:
            situation = await self._observe()
            answered = self._policy.store is None or situation.observation.store
            if answered or self._reactor.seconds() >= deadline:
                return situation
            await deferLater(self._reactor, _POLL_SECONDS)

    async def carry_out(
        self, notify: Callable[[str], None], report: ReportProgress
    ) -> int:
        """
        Carry out the ordered restore; withdraw the order if it fails or is interrupted.

        :param notify: called with a message about what the restore waits for.
        :param report: called with the progress of preparing the data.
        :return: the cluster's new generation.
        :raises ClusterChangeRefused: nothing was restored.
        """
        runner = self._loop.recovery
        try:
            while not runner.restores:
                await finish_first(self._turn(await self._observe(), notify, report))
        except StepRefused as error:
            raise ClusterChangeRefused(str(error)) from None
        finally:
            generation = await self.take_back(notify)
        assert generation is not None
        return generation

    async def take_back(self, notify: Callable[[str], None]) -> int | None:
        """
        Withdraw the order for an offline restore, and clean up. Idempotent.

        :return: None, unless the restore was committed already. Then it is the
            cluster's new generation.
        """
        runner = self._loop.recovery
        view = (await self._observe()).recovery
        await runner.record(view.record, evolve(view.record, order=None))
        await self._clean_up(notify)
        return view.committed_generation if runner.restores else None

    async def _clean_up(self, notify: Callable[[str], None]) -> None:
        """
        Cancel an uncommitted restore, withdraw its claim, and delete its working files.

        :param notify: called with a warning if the claim may still be in effect.
        """
        await self._settle()
        await self._loop.recovery.perform(StartJob(DiscardRestore()))
        claim = (await self._settle()).observation.jobs.get(JobKind.CLAIM)
        if (
            claim is not None
            and claim.result is None
            and not self._loop.recovery.restores
        ):
            notify(
                "warning: the snapshot store may still hold a record of this restore,"
                " which makes the old members stop: start e2d on this node to withdraw"
                " it"
            )

    async def _settle(self) -> Situation:
        """
        Carry out the remaining steps of an offline restore, wait a limited time for
        their background jobs, and return the node's state.
        """
        deadline = self._reactor.seconds() + _STORE_SECONDS
        while True:
            situation = await self._observe()
            step = advance_recovery(situation)
            jobs = situation.observation.jobs.values()
            if isinstance(step, RecoveryStep):
                await self._loop.recovery.perform(step)
            elif (
                any(job.running for job in jobs) and self._reactor.seconds() < deadline
            ):
                await deferLater(self._reactor, _POLL_SECONDS)
            else:
                return situation

    async def _turn(
        self,
        situation: Situation,
        notify: Callable[[str], None],
        report: ReportProgress,
    ) -> None:
        problem = _problem(situation)
        if problem is not None and situation.recovery.local.proposal is None:
            raise ClusterChangeRefused(Advice("nothing was restored: ", problem))
        step = advance_recovery(situation)
        awaits = what_recovery_awaits(situation)
        if isinstance(step, RecoveryStep):
            await self._loop.recovery.perform(step)
            return
        if awaits is not None:
            notify(awaits.reason)
        job = situation.observation.jobs.get(JobKind.RESTORE)
        if job is not None and job.running:
            report(job.progress)
        await deferLater(self._reactor, _POLL_SECONDS)


def _problem(situation: Situation) -> str | None:
    """The reason to abandon an offline restore, if any. A daemon would wait instead."""
    view = situation.recovery
    awaits = what_recovery_awaits(situation)
    if view.record.phase is RestorePhase.INSTALL:
        return None
    if view.order is None or not view.has_work:
        problem = None if view.order is None else view.order.problem
        return problem or "another node has restored the cluster first"
    if any(cluster.moved for cluster in view.stored):
        return (
            "the cluster to be replaced still has quorum, since it keeps writing to"
            " the store; stop its members, or run this command on one of them"
        )
    unclear = situation.policy.store and view.store.state is StoreState.UNCLEAR
    if unclear and not view.order.now:
        return f"{view.store.words}; add --now to skip this check"
    return awaits.reason if isinstance(awaits, Halt) else None
