"""Faults of processes, links and founders in a simulated cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from attrs import define, field

from e2d.model import BootstrapPhase, BootstrapRecord, NodeID
from simulation.cluster.daemon import Host, SimulatedDaemon
from simulation.cluster.expendable_disks import ExpendableDisks
from simulation.cluster.simulation import ClusterSimulation
from simulation.swim.network import CALM, Quality

__all__ = ["LONGEST_CUT", "Faults", "FounderFaults"]

LONGEST_CUT = 150.0
"""Longer than a dead member keeps its place in the cluster."""

PAUSES = (0.5, 3.0, 20.0, 45.0, 120.0)

MOMENTS = (4.0, 20.0)
"""Long enough for a process to notice its pause, too short for its lease to expire."""

HALF = 0.5

UNNOTICED = 2.8
"""A pause that the clock of the process includes."""

JUMPS = (-2400.0, -3.0, -0.2, 0.2, 3.0, 2400.0)
"""In hours."""

LOSSES = (0.1, 0.3, 0.6)
"""With the highest of them half of all probes fail, and most indirect ones too."""

DELAYS = (0.05, 0.4, 1.2)
"""In seconds, one way: below the probe timeout of the ring, near it and above it."""

_STEPS = frozenset({"compact", "disarm", "grant_lease", "move_leader", "raise_alarm"})
"""The calls with which a node begins a step of maintenance, or prepares one."""


@define(eq=False)
class Faults:
    """
    Faults of links and of machines that keep their disks.

    :ivar told: the faults that happened, to be printed with a failure.
    """

    _simulation: ClusterSimulation
    told: list[str] = field(factory=list, init=False)
    _injecting: bool = field(default=False, init=False)
    _ends: float = field(default=0.0, init=False)
    _doubles: list[Host] = field(factory=list, init=False)

    # -- the network ----------------------------------------------------------------

    def _partition(self) -> None:
        hosts = [each for each in self._simulation.hosts if not each.gone]
        if len(hosts) == 1:
            return
        self._simulation.random.shuffle(hosts)
        cut = self._simulation.random.randrange(1, len(hosts))
        for one in hosts[:cut]:
            for other in hosts[cut:]:
                self._simulation.cut(one, other)
                self._simulation.cut(other, one)
        self._note(f"partition: {_names(hosts[:cut])} | {_names(hosts[cut:])}")
        self._mend_later()

    def _cut_link(self) -> None:
        """A link fails in one direction or in both."""
        random = self._simulation.random
        if len(self._simulation.hosts) == 1:
            return
        source, target = random.sample(self._simulation.hosts, 2)
        self._simulation.cut(source, target)
        self._note(f"cut: {source.number} to {target.number}")
        if random.random() < 0.5:  # noqa: PLR2004 - half of them
            self._simulation.cut(target, source)
            self._note(f"cut: {target.number} to {source.number}")
        self._mend_later()

    def _close_port(self) -> None:
        """An operator closes a port in the firewall."""
        host = self._one()
        self._note(f"port of clients and gossip closed: {host.number}")
        self._simulation.close_port(host)
        self._mend_later()

    def _slow_requests(self) -> None:
        """Requests take longer, so that some overtake others."""
        self._simulation.latency = self._simulation.random.choice((0.05, 0.4, 1.5))
        self._simulation.relink()
        self._note(f"slow: {self._simulation.latency}")
        self._later(self._quicken)

    def _quicken(self) -> None:
        self._simulation.latency = 0.0
        self._simulation.relink()

    def _lose_answers(self) -> None:
        self._simulation.world.answers_lost = 0.3
        self._note("answers get lost")
        self._later(self._lose_no_answers)

    def _delay_requests(self) -> None:
        """Some requests take effect only after their callers timed out."""
        self._simulation.late = 0.3
        self._note("requests take effect late")
        self._later(self._be_in_time)

    def _be_in_time(self) -> None:
        self._simulation.late = 0.0

    def _lose_no_answers(self) -> None:
        self._simulation.world.answers_lost = 0.0

    def _lose_datagrams(self) -> None:
        loss = self._simulation.random.choice(LOSSES)
        self._note(f"datagrams get lost: {loss}")
        self._simulation.set_quality(Quality(loss=loss))
        self._later(self._clear_up)

    def _reorder_datagrams(self) -> None:
        """Datagrams overtake each other, and some arrive twice."""
        seconds = self._simulation.random.choice(DELAYS)
        self._note(f"datagrams are late by up to {seconds}, or come twice")
        self._simulation.set_quality(Quality(duplication=0.1, most_delay=seconds))
        self._later(self._clear_up)

    def _clear_up(self) -> None:
        self._simulation.set_quality(CALM)

    def _mend_later(self) -> None:
        """Repair all links later: each repair ends all cuts."""
        self._later(self._simulation.heal)

    # -- processes ------------------------------------------------------------------

    def _kill_e2d(self) -> None:
        host = self._one()
        self._note(f"kill e2d: {host.number}")
        self._simulation.kill(host)
        self._start_later(host)

    def _kill_etcd(self) -> None:
        host = self._one()
        self._note(f"kill etcd: {host.number}")
        self._simulation.world.kill(host.name)

    def _kill_machine(self) -> None:
        host = self._one()
        self._note(f"kill machine: {host.number}")
        self._crash(host)
        self._start_later(host)

    def _kill_all(self) -> None:
        """The power fails."""
        self._note("kill all machines")
        for host in self._simulation.hosts:
            self._crash(host)
            self._start_later(host)

    def _stop_e2d(self) -> None:
        host = self._one()
        self._note(f"stop: {host.number}")
        self._simulation.stop(host, partial(self._stopped, host))
        self._start_later(host)

    def _stopped(self, host: Host) -> None:
        """Start a daemon that was still stopping when everything was repaired."""
        if not self._injecting:
            self._start(host)

    def _freeze_e2d(self) -> None:
        host, seconds = self._one(), self._simulation.random.choice(PAUSES)
        self._note(f"freeze e2d: {host.number} for {seconds}")
        self._simulation.pause(host)
        self._after(seconds, partial(self._simulation.resume, host))

    def _pause_before_removal(self) -> None:
        """
        A machine is down until another node is about to remove its member.

        That other node then stands still, and continues when the machine is back.
        """
        simulation, missed = self._simulation, self._one()
        seconds = simulation.random.choice(MOMENTS)
        self._note(f"missed: {missed.number}")
        self._crash(missed)

        def freeze(daemon: SimulatedDaemon, call: str, begins: bool) -> None:
            if call != "grant_lease" or not begins or daemon.host is missed:
                return
            simulation.calls.remove(freeze)
            if simulation.now + seconds < self._ends and not daemon.dead:
                self._note(f"freeze acting e2d: {daemon.host.number} for {seconds}")
                simulation.pause(daemon.host)
                self._after(0.1, partial(self._start, missed))
                self._after(seconds, partial(simulation.resume, daemon.host))

        simulation.calls.append(freeze)

    def _restart_during_removal(self) -> None:
        """A machine comes back while the removal of its member is on its way."""
        simulation, missed = self._simulation, self._one()
        self._note(f"down until it is to be removed: {missed.number}")
        self._crash(missed)

        def delay(_life: SimulatedDaemon, call: str, begins: bool) -> None:
            if call != "remove" or not begins:
                return
            simulation.calls.remove(delay)
            if self._injecting:
                self._note("a removal is late")
                simulation.late = 1.0
                simulation.after(0.0, self._be_in_time)
                self._after(0.1, partial(self._start, missed))

        simulation.calls.append(delay)

    def _pause_actors(self) -> None:
        """
        Half of the nodes that are about to change the membership pause for a moment.
        """
        simulation = self._simulation
        self._note("acting nodes pause")

        def pause(daemon: SimulatedDaemon, call: str, begins: bool) -> None:
            if not self._injecting:
                simulation.calls.remove(pause)
            elif call == "grant_lease" and begins and simulation.random.random() < HALF:
                simulation.pause(daemon.host)
                self._after(UNNOTICED, partial(simulation.resume, daemon.host))

        simulation.calls.append(pause)
        self._after(LONGEST_CUT, partial(simulation.calls.remove, pause))

    def _ambush(self) -> None:
        """The next node that acts is hit a few requests later, in the middle of it."""
        simulation = self._simulation
        left = simulation.random.randrange(1, 9)
        actors: list[SimulatedDaemon] = []

        def count(daemon: SimulatedDaemon, call: str, begins: bool) -> None:
            nonlocal left
            if not actors and call in _STEPS:
                actors.append(daemon)
            left -= daemon in actors and not begins
            if not left or not self._injecting:
                simulation.calls.remove(count)
            if not left and self._injecting and not daemon.dead:
                self._hit(daemon.host)

        simulation.calls.append(count)

    def _hit(self, host: Host) -> None:
        """Its e2d is killed, or stands still while another machine is down."""
        simulation, other = self._simulation, self._one()
        seconds = simulation.random.choice((UNNOTICED, *MOMENTS))
        simulation.pause(host)
        if other is host:
            self._note(f"kill acting e2d: {host.number}")
            self._after(0.0, partial(simulation.kill, host))
            self._after(seconds, partial(self._start, host))
            return
        self._note(
            f"freeze acting e2d: {host.number} for {seconds}; {other.number} down"
        )
        self._after(seconds, partial(simulation.resume, host))
        self._after(0.1, partial(self._crash, other))
        self._after(seconds + 2.0, partial(self._start, other))

    def _freeze_etcd(self) -> None:
        host, seconds = self._one(), self._simulation.random.choice(PAUSES)
        self._note(f"freeze etcd: {host.number} for {seconds}")
        self._simulation.world.pause(host.name)
        self._after(seconds, partial(self._simulation.world.resume, host.name))

    def _freeze_machine(self) -> None:
        host, seconds = self._one(), self._simulation.random.choice(PAUSES)
        self._note(f"freeze machine: {host.number} for {seconds}")
        self._simulation.pause(host)
        self._simulation.world.pause(host.name)
        self._after(seconds, partial(self._thaw, host))

    def _set_wall_clock(self) -> None:
        """A wall clock is set wrong, by minutes or by months."""
        host, hours = self._one(), self._simulation.random.choice(JUMPS)
        self._note(f"wall clock: {host.number} by {hours} h")
        host.wall += 3600.0 * hours

    def _thaw(self, host: Host) -> None:
        self._simulation.world.resume(host.name)
        self._simulation.resume(host)

    # -- helpers --------------------------------------------------------------------

    def _one(self) -> Host:
        living = [
            each
            for each in self._simulation.hosts
            if not each.gone and each not in self._doubles
        ]
        return self._simulation.random.choice(living)

    def _crash(self, host: Host) -> None:
        self._simulation.kill(host)
        self._simulation.world.kill(host.name)

    def _start(self, host: Host) -> None:
        if host.daemon is not None and host.daemon.dead:
            return  # it is about to exit, and is started after that
        self._simulation.start(host)

    def _start_later(self, host: Host) -> None:
        self._later(partial(self._start, host))

    def _later(self, act: Callable[[], None]) -> None:
        random = self._simulation.random
        if random.random() < 0.5:  # noqa: PLR2004 - one half soon, the other late
            self._after(random.uniform(0.5, 10.0), act)
        else:
            self._after(random.uniform(1.0, LONGEST_CUT), act)

    def _after(self, seconds: float, act: Callable[[], None]) -> None:
        """
        Do something later, unless fault injection has ended and everything is repaired.
        """

        def still() -> None:
            if self._injecting:
                act()

        self._simulation.after(seconds, still)

    def _after_all(self, act: Callable[[], None]) -> None:
        """
        Do something when everything is repaired and the machines that were down are
        back.
        """
        self._simulation.after(30.0, act)

    def _note(self, what: str) -> None:
        self.told.append(f"{self._simulation.now:.3f} {what}")


def _names(hosts: list[Host]) -> str:
    return ", ".join(str(each.number) for each in hosts)


@define(eq=False)
class FounderFaults(Faults):
    """
    Faults of nodes that take part in the bootstrap of a cluster.

    :ivar _expendable: which machines may be lost.
    """

    _expendable: ExpendableDisks = field(init=False)
    _awaits: bool = field(default=False, init=False)

    def _lose_founder(self) -> None:
        """
        A founder is gone for good before it accepted the proposal; another machine
        comes.
        """
        self._when(False, self._lose)

    def _cut_off_founder(self) -> None:
        """A founder accepted the proposal, and does not hear that all others did."""
        self._when(True, self._cut_off)

    def _lose(self, host: Host) -> None:
        if self._expendable.may_lose(host):
            self._note(f"founder gone: {host.number}")
            self._crash(host)
            host.gone = True
            self._start_later(self._simulation.add_host(named=host.named))

    def _cut_off(self, host: Host) -> None:
        """
        Leave it with the machines that are no founders: they are enough for another
        cluster.
        """
        founding = _record(host).proposal
        assert founding is not None
        self._note(f"founder cut off: {host.number}")
        hosts = self._simulation.hosts
        others = [each for each in hosts if _node_id(each) in founding.node_ids]
        others.remove(host)
        for one in others:
            for other in hosts:
                if other not in others:
                    self._simulation.cut(one, other)
                    self._simulation.cut(other, one)
        self._after(LONGEST_CUT, self._simulation.heal)

    def _when(self, bound: bool, act: Callable[[Host], None]) -> None:
        """
        Act on the next founder that there is. Only one such fault waits at a time.

        :param bound: whether the founder must have accepted the proposal already.
        """
        simulation = self._simulation

        def look() -> None:
            found = [host for host, gave in self._founders() if gave is bound]
            if not found and self._injecting:
                return
            simulation.watches.remove(look)
            self._awaits = False
            if self._injecting:
                act(simulation.random.choice(found))

        if not self._awaits:
            self._awaits = True
            simulation.watches.append(look)

    def _founders(self) -> Iterator[tuple[Host, bool]]:
        """
        All founders except the proposers, in proposals that are not committed yet.
        """
        hosts = [host for host in self._simulation.hosts if not host.gone]
        for proposer in hosts:
            record = _record(proposer)
            founding = record.proposal
            if founding is None or record.phase is not BootstrapPhase.ACKNOWLEDGED:
                continue
            if founding.proposer == _node_id(proposer):
                for host in hosts:
                    if host is not proposer and _node_id(host) in founding.node_ids:
                        yield host, _record(host).proposal == founding


def _record(host: Host) -> BootstrapRecord:
    return host.machine.mount.disk.agreement


def _node_id(host: Host) -> NodeID:
    return host.machine.mount.disk.node_id
