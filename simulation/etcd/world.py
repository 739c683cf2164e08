"""
Machines with disks and fake etcd processes, shared by several simulated daemons.

Everything runs on one injected clock, and one seeded random source decides. Each e2d
sees the machines through the real interfaces. The methods of `EtcdWorld` inject faults
(kills, cut links, lost disks) and report results::

    clock = Clock()
    world = EtcdWorld(clock, Random(seed))
    for name in ("n1", "n2", "n3"):
        world.add(name)
        runner = StepRunner(server=world.server(name),
            directory=world.directory(name), client=world.client(name), ...)
    clock.advance(60)
    write = world.put("n1")         # a user's write; None if it is not acknowledged
    world.split(["n1"], ["n2", "n3"])
    world.kill("n2")                # its etcd; its e2d starts it again
    world.replace_disk("n3")        # another disk: another node id
    world.heal()
    clock.advance(600)
    assert not world.lost_writes()
    assert len(world.serving_clusters()) == 1

To kill an e2d, abandon its server (`WorldServer.abandon`) and drop its other parts. Its
successor gets new ones from the world and may adopt the etcd that still runs.

Note [What a link is]
---------------------
etcd uses TCP only: a link that is cut in one direction carries nothing in the other
direction either. Members find each other by their URLs: two members are linked while
one of them knows the current address of the other. Senders of datagrams ask
`EtcdWorld.reaches`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import permutations
from random import Random

from attrs import define, field, frozen

from twisted.internet.interfaces import IReactorTime

from e2d.interfaces import EtcdRefused, IEtcdClient, IEtcdDataDirectory, Put
from e2d.model import (
    ClusterID,
    EtcdMember,
    EtcdStart,
    InitialState,
    NodeID,
    NodeName,
    Revision,
)
from simulation.etcd.client import FakeEtcdClient
from simulation.etcd.data_directory import (
    DiskCopy,
    FakeDataDirectory,
    FakeDisk,
    FakeMount,
    copy_disk,
)
from simulation.etcd.member import RULES, FakeEtcd, MembershipChange, Rules
from simulation.etcd.peers import WorldPeers
from simulation.etcd.process import FakeProcess, Machine
from simulation.etcd.raft import FakeConsensus
from simulation.etcd.server import WorldServer

__all__ = ["EtcdWorld", "Write"]


@frozen(kw_only=True, eq=False)
class Write:
    """
    A write of a user that etcd acknowledged.

    :param index: its index in the log of the cluster.
    :param at: when it was acknowledged.
    """

    cluster_id: ClusterID
    key: bytes
    index: int
    revision: Revision
    at: float

    def is_on(self, disk: FakeDisk) -> bool:
        """Whether it is on a disk, in use or set aside."""
        held = [disk.etcd, *(data for _, data in disk.aside)]
        return any(
            data is not None
            and data.cluster_id == self.cluster_id
            and data.node.replica.store.get(self.key) is not None
            for data in held
        )


_FIRST_PID = 1000


@define(eq=False)
class EtcdWorld:
    """
    All machines, and all clusters that ever ran on them.

    :param catch_up_seconds: how long a new member takes to receive the log, at least.
    :param answers_lost: the part of all changes, 0 to 1, whose answers are lost.
    :param defrag_bytes_per_second: the speed of all disks.
    :ivar closed: machines whose client port is closed to others.
    :ivar writes: the acknowledged writes, in order.
    """

    clock: IReactorTime
    random: Random
    rules: Rules = RULES[(3, 5)]
    catch_up_seconds: float = 2.0
    answers_lost: float = 0.0
    defrag_bytes_per_second: int = 50_000_000
    machines: dict[str, Machine] = field(factory=dict, init=False)
    clusters: dict[ClusterID, FakeConsensus] = field(factory=dict, init=False)
    closed: set[str] = field(factory=set, init=False)
    writes: list[Write] = field(factory=list, init=False)
    _lost: list[Write] = field(factory=list, init=False)
    _cut: set[tuple[str, str]] = field(factory=set, init=False)
    _places: dict[FakeEtcd, Machine] = field(factory=dict, init=False)
    _pid: int = field(default=_FIRST_PID, init=False)

    # -- for daemons ----------------------------------------------------------------

    def add(self, name: str) -> Machine:
        """Add a machine with an empty disk, at ``http://NAME:2380``."""
        machine = Machine(
            name=name,
            peer_url=f"http://{name}:2380",
            client_url=f"http://{name}:2379",
            mount=FakeMount(self._new_disk()),
            underneath=self._new_disk(),
        )
        self.machines[name] = machine
        return machine

    def server(self, name: str) -> WorldServer:
        """An `IEtcdServer` for one daemon on this machine."""
        return WorldServer(self, self.machines[name])

    def directory(self, name: str) -> IEtcdDataDirectory:
        """An `IEtcdDataDirectory` for one daemon on this machine."""
        return FakeDataDirectory(self.machines[name].mount)

    def client(self, name: str) -> IEtcdClient:
        """A client of the etcd on this machine."""
        machine = self.machines[name]
        return FakeEtcdClient(world=self, origin=machine, url=machine.client_url)

    def peers(self, name: str) -> WorldPeers:
        """An `IEtcdPeers` for one daemon on this machine."""
        return WorldPeers(self, self.machines[name])

    # -- processes ------------------------------------------------------------------

    def found(self, *names: str) -> FakeConsensus:
        """Start a new cluster on these machines that serves at once."""
        peers = tuple((NodeName(n), self.machines[n].peer_url) for n in names)
        for name in names:
            self.run(
                EtcdStart(
                    name=NodeName(name),
                    peers=peers,
                    token="e2d",  # noqa: S106 - etcd's name for the id of a founding
                    state=InitialState.NEW,
                )
            )
        consensus = next(reversed(self.clusters.values()))
        consensus.elect()
        return consensus

    def run(self, start: EtcdStart) -> None:
        """Run etcd on the machine with its name. Its boot takes no time."""
        self.execute(self.machines[start.name], start).boot()

    def kill(self, name: str) -> None:
        """SIGKILL to etcd, if it runs."""
        process = self.machines[name].process
        if process is not None:
            process.kill()

    def pause(self, name: str) -> None:
        """SIGSTOP to etcd, if it runs."""
        process = self.machines[name].process
        if process is not None and process.paused_since is None:
            process.pause()

    def resume(self, name: str) -> None:
        """SIGCONT to etcd, if it runs."""
        process = self.machines[name].process
        if process is not None and process.paused_since is not None:
            process.resume()

    # -- disks ----------------------------------------------------------------------

    def lose_member(self, name: str) -> None:
        """Delete ``member/``. An etcd that runs there keeps its data in memory."""
        self.machines[name].mount.disk.lose_member()

    def replace_disk(self, name: str) -> None:
        """Replace the disk. The host remembers what the old one held."""
        self.kill(name)
        machine = self.machines[name]
        machine.mount.disk, machine.unmounted = self._new_disk(), None

    def replace_machine(self, name: str) -> None:
        """Replace the machine by one with the same name and addresses."""
        self.replace_disk(name)
        machine = self.machines[name]
        machine.mount.breadcrumb, machine.underneath = None, self._new_disk()

    def unmount(self, name: str) -> None:
        """Unmount the disk. New data goes to the disk below the mount point."""
        self.kill(name)
        machine = self.machines[name]
        if machine.unmounted is None:
            machine.unmounted = machine.mount.disk
            machine.mount.disk = machine.underneath

    def mount(self, name: str) -> None:
        """Mount the disk again."""
        machine = self.machines[name]
        if machine.unmounted is not None:
            self.kill(name)
            machine.mount.disk, machine.unmounted = machine.unmounted, None

    def exchange_disks(self, one: str, other: str) -> None:
        """Swap the disks of two machines."""
        self.kill(one)
        self.kill(other)
        here, there = self.machines[one].mount, self.machines[other].mount
        here.disk, there.disk = there.disk, here.disk

    def copy(self, name: str) -> DiskCopy | None:
        """Take a snapshot of the machine; None if it has no data of a member."""
        return copy_disk(self.machines[name].mount)

    def set_back(self, name: str, copy: DiskCopy) -> None:
        """Restore a snapshot of the machine."""
        self.kill(name)
        copy.put_back(self.machines[name].mount)

    def fill(self, name: str) -> None:
        """Fill the disk: etcd exits."""
        self.machines[name].mount.disk.full = "no space left on device"
        self._fail(name, "wal: write: no space left on device")

    def free(self, name: str) -> None:
        """Make room on the disk again."""
        self.machines[name].mount.disk.full = None

    def break_disk(self, name: str) -> None:
        """Let all reads and writes of the disk fail: etcd exits."""
        self.machines[name].mount.disk.failing = "input/output error"
        self._fail(name, "wal: sync: input/output error")

    def repair_disk(self, name: str) -> None:
        """Let them succeed again."""
        self.machines[name].mount.disk.failing = None

    # -- the network ----------------------------------------------------------------

    def reaches(self, source: str, target: str) -> bool:
        """Whether one machine can send anything to another."""
        return (source, target) not in self._cut

    def linked(self, one: Machine, other: Machine) -> bool:
        """Whether two machines can connect; see Note [What a link is]."""
        there = self.reaches(one.name, other.name)
        return there and self.reaches(other.name, one.name)

    def cut(self, source: str, target: str) -> None:
        """Cut a link in one direction."""
        self._cut.add((source, target))
        self._changed()

    def mend(self, one: str, other: str) -> None:
        """Repair the link between two machines in both directions."""
        self._cut -= {(one, other), (other, one)}
        self._changed()

    def split(self, *groups: Iterable[str]) -> None:
        """Cut all links between machines of different groups."""
        for here, there in permutations([tuple(group) for group in groups], 2):
            self._cut.update((source, target) for source in here for target in there)
        self._changed()

    def heal(self) -> None:
        """Repair all links."""
        self._cut.clear()
        self._changed()

    def move(self, name: str, host: str) -> None:
        """Give the machine another address. Its etcd must be started again."""
        machine = self.machines[name]
        self.kill(name)
        machine.peer_url = f"http://{host}:2380"
        machine.client_url = f"http://{host}:2379"

    # -- users and results ----------------------------------------------------------

    def put(self, name: str) -> Write | None:
        """
        Write as a user, through the etcd of a machine.

        :return: None if the write is not acknowledged.
        """
        process = self.machines[name].process
        if process is None or not (process.serving and process.answers):
            return None
        if process.quarantined or (process.node and process.node.defragmenting):
            return None
        node, consensus = process.node, process.consensus
        assert node is not None
        assert consensus is not None
        if not consensus.commits(node) or not node.votes:
            return None
        key = f"user/{len(self.writes) + 1}".encode()
        try:
            revision = consensus.write(node, lambda store: store.put(Put(key, b"")))
        except EtcdRefused:
            return None
        write = Write(
            cluster_id=consensus.cluster_id,
            key=key,
            index=node.applied,
            revision=revision,
            at=self.clock.seconds(),
        )
        self.writes.append(write)
        return write

    def lost_writes(self) -> Sequence[Write]:
        """Acknowledged writes that a later leader of the same cluster did not have."""
        return tuple(self._lost)

    def holders(self, write: Write) -> Sequence[str]:
        """The machines with a disk that has a write, in use or set aside."""
        return [
            machine.name
            for machine in self.machines.values()
            if any(write.is_on(disk) for disk in machine.disks)
        ]

    def serving_clusters(self) -> Sequence[ClusterID]:
        """
        The cluster of each leader with quorum. A cluster that is listed twice has
        split.
        """
        return tuple(
            cluster_id
            for cluster_id, consensus in self.clusters.items()
            for leader in consensus.leaders()
            if leader.admits
        )

    def leader_of(self, cluster_id: ClusterID) -> str | None:
        """The machine of the leader of a cluster."""
        leaders = self.clusters[cluster_id].leaders()
        return self._places[leaders[-1]].name if leaders else None

    def membership_history(self) -> Sequence[MembershipChange]:
        """All changes of member lists, oldest first."""
        history = (c for known in self.clusters.values() for c in known.history)
        return sorted(history, key=lambda change: change.at)

    # -- for etcd processes ---------------------------------------------------------

    def execute(self, machine: Machine, start: EtcdStart) -> FakeProcess:
        """Start an etcd process on a machine."""
        assert machine.process is None
        self._pid += 1
        machine.process = FakeProcess(self, machine, self._pid, start)
        return machine.process

    def loses_an_answer(self) -> bool:
        """Draw whether the answer to a change is lost."""
        # Without lost answers nothing is drawn, so that other random choices stay the
        # same.
        return self.answers_lost > 0 and self.random.random() < self.answers_lost

    def defrag_seconds(self, node: FakeEtcd) -> int:
        """How long a member's defragmentation takes: no time, if it is small."""
        return node.replica.store.in_use_bytes // self.defrag_bytes_per_second

    def place(self, node: FakeEtcd, machine: Machine) -> None:
        """Note that a member runs on a machine."""
        self._places[node] = machine

    def at_peer_url(self, url: str, origin: Machine | None = None) -> Machine | None:
        """The machine with a peer URL; of several, one that ``origin`` reaches."""
        found = [m for m in self.machines.values() if m.peer_url == url]
        return self._nearest(found, origin)

    def at_client_url(self, url: str, origin: Machine | None = None) -> Machine | None:
        """The machine with a client URL; of several, one that ``origin`` reaches."""
        found = [m for m in self.machines.values() if m.client_url == url]
        return self._nearest(found, origin)

    def add_cluster(
        self, cluster_id: ClusterID, token: str, founders: Sequence[EtcdMember]
    ) -> None:
        """Add a cluster, when the first of its initial members starts."""
        consensus = FakeConsensus(
            clock=self.clock,
            random=self.random,
            cluster_id=cluster_id,
            token=token,
            founders=founders,
            linked=self._are_linked,
            rules=self.rules,
        )
        consensus.elected.append(lambda leader: self._check(cluster_id, leader))
        self.clusters[cluster_id] = consensus

    # -- inside ---------------------------------------------------------------------

    def _nearest(self, found: list[Machine], origin: Machine | None) -> Machine | None:
        if origin is not None and len(found) > 1:
            found.sort(key=lambda machine: not self.linked(origin, machine))
        return found[0] if found else None

    def _are_linked(self, one: FakeEtcd, other: FakeEtcd) -> bool:
        here, there = self._places[one], self._places[other]
        if not self.linked(here, there):
            return False
        return there.is_known_to(one, other) or here.is_known_to(other, one)

    def _new_disk(self) -> FakeDisk:
        return FakeDisk(NodeID(f"{self.random.getrandbits(64):016x}"))

    def _fail(self, name: str, words: str) -> None:
        process = self.machines[name].process
        if process is not None:
            process.fail(words)

    def _changed(self) -> None:
        for consensus in self.clusters.values():
            consensus.changed()

    def _check(self, cluster_id: ClusterID, leader: FakeEtcd) -> None:
        store = leader.replica.store
        self._lost.extend(
            write
            for write in self.writes
            if write.cluster_id == cluster_id
            and write not in self._lost
            and store.get(write.key) is None
        )
