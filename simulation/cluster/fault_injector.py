"""Faults of a simulated cluster, drawn from its seed: those of disks and of people."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial

from attrs import define

from e2d.cluster.etcd_keys import SIZE, SizeInForce, encode_size
from e2d.interfaces import Put
from e2d.model import Pause
from simulation.cluster.daemon import Host
from simulation.cluster.expendable_disks import ExpendableDisks, newest_voters
from simulation.cluster.faults import LONGEST_CUT, FounderFaults
from simulation.cluster.invariants import ClusterInvariants
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd.data_directory import DiskCopy

__all__ = ["DATAGRAM_FAULTS", "FAULTS", "FaultInjector"]

MOST_SPARES = 2
"""Machines beyond those that are needed."""

FOR_EVER = datetime(2100, 1, 1, tzinfo=UTC)


FAULTS = (
    "partition",
    "cut_link",
    "cut_link",
    "close_port",
    "slow_requests",
    "lose_answers",
    "delay_requests",
    "restart_during_removal",
    "kill_e2d",
    "kill_e2d",
    "kill_etcd",
    "kill_machine",
    "kill_machine",
    "kill_all",
    "stop_e2d",
    "freeze_e2d",
    "freeze_etcd",
    "freeze_machine",
    "set_wall_clock",
    "delete_data",
    "replace_disk",
    "replace_machine",
    "replace_node",
    "lose_replacement",
    "move_machine",
    "reuse_address",
    "unmount",
    "restore_snapshot",
    "restore_snapshot",
    "fill_disk",
    "break_disk",
    "add_node",
    "duplicate_address",
    "pause_node",
    "roll_out_size",
)
"""All faults; one that is listed twice is twice as likely."""

DATAGRAM_FAULTS = ("lose_datagrams", "reorder_datagrams", "reorder_datagrams")
"""Further faults, for a ring that uses datagrams."""


@define(eq=False)
class FaultInjector(FounderFaults):
    """
    Injects random faults into a cluster for some time, and then repairs everything.

    Disks that the data needs are spared: see `ExpendableDisks`.

    :param rate: faults per second.
    :param faults: names of the faults to choose from.
    :param reckless: whether disks that are needed are lost too.
    """

    _checks: ClusterInvariants
    _rate: float = 0.05
    _reckless: bool = False
    _faults: Sequence[str] = FAULTS

    def __attrs_post_init__(self) -> None:
        self._expendable = ExpendableDisks(self._simulation, self._reckless)

    def run(self, seconds: float) -> None:
        """
        Inject faults for so many seconds; then repair everything and start what is
        down.
        """
        simulation = self._simulation
        end = self._ends = simulation.now + seconds
        self._injecting = True
        while simulation.now < end:
            pause = simulation.random.expovariate(self._rate)
            simulation.run(min(pause, end - simulation.now))
            if simulation.now < end:
                self._inject_fault()
        self._injecting = False
        self._heal()

    def _inject_fault(self) -> None:
        fault = self._simulation.random.choice(self._faults)
        getattr(self, f"_{fault}")()

    def _heal(self) -> None:
        simulation, world = self._simulation, self._simulation.world
        simulation.latency, simulation.late, world.answers_lost = 0.0, 0.0, 0.0
        self._clear_up()
        simulation.heal()
        size = self._final_size()
        for host in simulation.hosts:
            host.size = size
            if self._may_mount(host):
                world.mount(host.name)
            world.free(host.name)
            world.repair_disk(host.name)
            world.resume(host.name)
            simulation.resume(host)
            self._let_go(host)
        self._end_doubles()
        self._enough_machines()
        for host in simulation.hosts:
            self._start(host)
            if (
                host.daemon is not None
                and host.daemon.policy.required_size != host.size
            ):
                simulation.kill(host)
                self._start(host)
        self._note("healed")

    def _final_size(self) -> int:
        """
        The cluster size that operators want in the end.

        A cluster that lost a member before it had grown can't both replace the member
        and keep its size: an operator reverts the growth.
        """
        simulation = self._simulation
        size = simulation.hosts[0].size
        for consensus in simulation.world.clusters.values():
            voters = newest_voters(simulation, consensus)
            if len(voters) < max(size, self._checks.size_in_force):
                size = simulation.size
                self._after_all(partial(self._scale, size))
        return size

    def _scale(self, size: int) -> None:
        """Run ``e2d scale``."""
        target = SizeInForce(size=size, configured=size)
        wanted = encode_size(target)
        for consensus in self._simulation.world.clusters.values():
            if consensus.leader is not None:
                leader = consensus.nodes[consensus.leader]
                consensus.append(leader, lambda r: r.store.put(Put(SIZE, wanted)))
                for host in self._simulation.hosts:
                    if host.daemon is not None:
                        revision = leader.replica.store.revision
                        host.daemon.confirmed.confirm_size(target, revision)

    def _enough_machines(self) -> None:
        simulation = self._simulation
        size = simulation.hosts[0].size
        while sum(not host.gone for host in simulation.hosts) < size:
            simulation.add_host(named=simulation.hosts[0].named)

    # -- disks ----------------------------------------------------------------------

    def _delete_data(self) -> None:
        """Someone deletes ``member/`` of an etcd that was killed."""
        host = self._one()
        if self._expendable.may_lose(host):
            self._note(f"data deleted: {host.number}")
            self._simulation.world.kill(host.name)
            self._simulation.world.lose_member(host.name)

    def _replace_disk(self) -> None:
        """The disk is replaced. The host remembers what the old one held."""
        host = self._one()
        if self._expendable.may_lose(host):
            self._note(f"another disk: {host.number}")
            self._crash(host)
            self._simulation.world.replace_disk(host.name)
            self._start_later(host)

    def _replace_machine(self) -> None:
        """The machine is replaced by one with the same address and configuration."""
        host = self._one()
        if self._expendable.may_lose(host):
            self._note(f"another machine: {host.number}")
            self._crash(host)
            self._simulation.world.replace_machine(host.name)
            self._start_later(host)

    def _replace_node(self) -> Host | None:
        """The machine is gone for good. A new one has its own name and address."""
        host = self._one()
        living = sum(not each.gone for each in self._simulation.hosts)
        if not (self._expendable.may_lose(host) and living > 1):
            return None
        self._crash(host)
        host.gone = True
        other = self._simulation.add_host(named=host.named)
        self._note(f"replaced: {host.number} by {other.number}")
        self._start_later(other)
        return other

    def _lose_replacement(self) -> None:
        """
        The replacement of a machine is gone for good, just when a learner was added for
        it.
        """
        joiner = self._replace_node()
        if joiner is None:
            return
        simulation, url = self._simulation, joiner.machine.peer_url

        def look() -> None:
            if not self._injecting:
                simulation.watches.remove(look)
            elif _offered(simulation, url):
                simulation.watches.remove(look)
                self._note(f"replacement gone: {joiner.number}")
                self._crash(joiner)
                joiner.gone = True
                self._start_later(simulation.add_host(named=joiner.named))

        simulation.watches.append(look)

    def _move_machine(self) -> int | None:
        """A voter comes back with its data and other addresses."""
        host = self._one()
        if not self._expendable.may_move(host):
            return None
        left = host.place
        self._crash(host)
        self._simulation.move(host)
        self._note(f"moved: {host.number} to {host.place}")
        self._start_later(host)
        return left

    def _reuse_address(self) -> None:
        """A voter gets other addresses, and a new machine gets its old ones."""
        simulation = self._simulation
        if self._has_enough():
            return
        left = self._move_machine()
        if left is not None:
            host = simulation.add_host(named=simulation.hosts[0].named)
            simulation.move(host, left)
            self._note(f"address reused: {host.number}")
            self._start_later(host)

    def _unmount(self) -> None:
        host = self._one()
        if self._expendable.may_lose(host):
            self._note(f"unmount: {host.number}")
            self._crash(host)
            self._simulation.world.unmount(host.name)
            self._start_later(host)
            self._later(partial(self._mount, host))

    def _mount(self, host: Host) -> None:
        if not self._may_mount(host):
            return
        self._note(f"mount: {host.number}")
        self._crash(host)
        self._simulation.world.mount(host.name)
        self._start(host)

    def _may_mount(self, host: Host) -> bool:
        """A mount hides the disk below it, which may hold a member's data by now."""
        return host.machine.mount.disk.etcd is None or self._expendable.may_lose(host)

    def _restore_snapshot(self) -> None:
        """A snapshot of a machine is taken, and restored later."""
        host = self._one()
        copy = self._simulation.world.copy(host.name)
        if copy is not None:
            self._note(f"snapshot: {host.number}")
            self._later(partial(self._put_back, host, copy))

    def _put_back(self, host: Host, copy: DiskCopy) -> None:
        if host.gone or not self._expendable.may_set_back(host, copy):
            return
        self._note(f"snapshot restored: {host.number}")
        self._crash(host)
        self._simulation.world.set_back(host.name, copy)
        self._start_later(host)

    def _fill_disk(self) -> None:
        host = self._one()
        self._note(f"disk full: {host.number}")
        self._simulation.world.fill(host.name)
        self._later(partial(self._simulation.world.free, host.name))

    def _break_disk(self) -> None:
        host = self._one()
        self._note(f"disk broken: {host.number}")
        self._simulation.world.break_disk(host.name)
        self._later(partial(self._simulation.world.repair_disk, host.name))

    # -- operators ------------------------------------------------------------------

    def _add_node(self) -> None:
        """A machine is added that the cluster does not need."""
        simulation = self._simulation
        if not self._has_enough():
            host = simulation.add_host(named=simulation.hosts[0].named)
            self._note(f"added: {host.number}")
            simulation.start(host)

    def _has_enough(self) -> bool:
        hosts = self._simulation.hosts
        living = sum(not each.gone for each in hosts)
        return living >= hosts[0].size + MOST_SPARES

    def _duplicate_address(self) -> None:
        """A new machine advertises the address of another."""
        other = self._one()
        if other.daemon is None or self._simulation.troubled_at is None:
            return  # it would look like the other's replacement
        host = self._simulation.add_host(named=other.named, address=other.address)
        self._note(
            f"duplicate address: {host.number} advertises that of {other.number}"
        )
        self._simulation.start(host)
        self._doubles.append(host)
        self._later(self._end_doubles)

    def _end_doubles(self) -> None:
        for host in self._doubles:
            self._crash(host)
            host.gone = True
        self._doubles.clear()

    def _pause_node(self) -> None:
        """An operator pauses a node."""
        host = self._one()
        disk = host.machine.mount.disk
        if host.daemon is None or host.daemon.paused_at is not None or disk.failing:
            return
        self._note(f"paused: {host.number}")
        disk.pause = Pause(until_at=FOR_EVER, by="uid 0")
        host.daemon.loop.wake()
        self._checks.hold(host)
        self._later(partial(self._let_go, host))

    def _let_go(self, host: Host) -> None:
        self._checks.let_go(host)
        for disk in host.machine.disks:
            disk.pause = None
        if host.daemon is not None:
            host.daemon.loop.wake()

    def _roll_out_size(self) -> None:
        """An operator changes ``requiredClusterSize`` node by node."""
        simulation = self._simulation
        if simulation.size == 1:
            return
        size = simulation.random.choice((simulation.size, simulation.size + 2))
        self._note(f"roll-out of size {size}")
        for host in simulation.hosts:
            seconds = simulation.random.uniform(0.0, LONGEST_CUT)
            self._after(seconds, partial(self._reconfigure, host, size))

    def _change_size(self) -> None:
        """All nodes switch to the other of two sizes at once."""
        simulation = self._simulation
        grown = simulation.hosts[0].size > simulation.size
        size = simulation.size if grown else simulation.size + 2
        self._note(f"size {size}")
        for host in simulation.hosts:
            self._reconfigure(host, size)

    def _grow(self) -> None:
        """All nodes switch to a size that is larger by two, at once and for good."""
        simulation = self._simulation
        simulation.size += 2
        for host in simulation.hosts:
            self._reconfigure(host, simulation.size)
        while len(simulation.hosts) < simulation.size:
            self._start_later(simulation.add_host(named=simulation.hosts[0].named))
        self._faults = ("kill_e2d",)

    def _reconfigure(self, host: Host, size: int) -> None:
        host.size = size
        if host.daemon is not None:
            self._simulation.kill(host)
            self._start(host)


def _offered(simulation: ClusterSimulation, url: str) -> bool:
    return any(
        url in member.peer_urls and not member.started
        for consensus in simulation.world.clusters.values()
        if consensus.leader is not None
        for member in consensus.nodes[consensus.leader].replica.member_list.members()
    )
