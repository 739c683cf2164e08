"""What clients, operators and accidents do. Each move returns its description."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import inf
from random import Random

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import LINEAGE, PREFIX, SNAPSHOT, encode_lineage
from e2d.model import (
    ClusterID,
    InitialMember,
    NodeID,
    NodeName,
    RestoreClaim,
    RestoreProposal,
    Revision,
    SnapshotSource,
)
from e2d.model.etcd import DataEnd
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.writing.claiming import StoreClaims
from simulation.backups import product
from simulation.backups.etcd import LifeClient
from simulation.backups.product import Disk, Surroundings
from simulation.backups.questions import Answer
from simulation.backups.states import Users
from simulation.backups.truth import Life
from simulation.backups.world import LINEAGE_ID, Image, Leap, Stop, World, date_of
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["MOVES", "write"]

_KEYS = [b"k%d" % each for each in range(5)]
_BILLION = 1_000_000_000
_STOP_SECONDS = 90
_WRITING = ("write", "create", "upload", "append", "complete", "remove")
_ALL = (*_WRITING, "objects", "read", "original")


def _any_life(world: World, random: Random) -> Life:
    return random.choice(world.clusters).life


def _put(world: World, life: Life, random: Random, count: int) -> None:
    for _ in range(count):
        lease = random.choice([0, *life.state.leases])
        keys = random.sample(_KEYS, random.choice([1, 1, 2]))
        life.become(life.state.written([(e, world.new_value(), lease) for e in keys]))


# -- clients --------------------------------------------------------------------------


def write(world: World, random: Random) -> str:
    """Put keys in each cluster."""
    count, pause = random.choice([1, 2, 5]), random.choice([0.0, 0.3, 1.2])
    for _ in range(count):
        for cluster in world.clusters:
            _put(world, cluster.life, random, 1)
        world.wait(pause)
    return f"write {count} times, {pause} s apart"


def _delete(world: World, random: Random) -> str:
    life, keys = _any_life(world, random), random.sample(_KEYS, random.choice([1, 5]))
    life.become(life.state.written((), keys))
    return f"delete {len(keys)} keys in {life.name}"


def _lease(world: World, random: Random) -> str:
    """Clients may choose the ID, and so use it again with another TTL."""
    life, lease = _any_life(world, random), random.choice([1, 1, 2])
    if lease in life.state.leases:
        life.become(life.state.revoked(lease))
        if random.choice([True, False]):
            return f"revoke lease {lease} in {life.name}"
    ttl = random.randrange(1000, 9000)
    life.become(life.state.granted(lease, ttl))
    life.become(life.state.written([(random.choice(_KEYS), world.new_value(), lease)]))
    return f"grant lease {lease} with TTL {ttl} in {life.name}, and put a key with it"


def _users(world: World, random: Random) -> str:
    life = _any_life(world, random)
    users = life.state.users
    names = (b"root",) if len(users.names) > 1 else (b"root", world.new_value())
    life.become(
        life.state.with_users(Users(users.revision + 1, users.is_enabled, names))
    )
    return f"{'add' if len(names) > 1 else 'delete'} a user in {life.name}"


def _auth(world: World, random: Random) -> str:
    life = _any_life(world, random)
    users = life.state.users
    if users.is_enabled:
        life.become(
            life.state.with_users(Users(users.revision + 1, False, users.names))
        )
        return f"auth disable in {life.name}"
    if not users.names:
        users = Users(users.revision + 1, False, (b"root",))
        life.become(life.state.with_users(users))
    life.become(life.state.with_users(evolve(users, is_enabled=True)))
    return f"auth enable in {life.name}"


def _compact(world: World, random: Random) -> str:
    life = _any_life(world, random)
    _put(world, life, random, random.choice([0, 2]))
    revision = life.state.revision - random.choice([0, 0, 3])
    if revision > life.state.compacted:
        life.become(life.state.compacted_at(revision))
    return f"compact {life.name} at {revision} of {life.state.revision}"


def _gaps(world: World, random: Random) -> str:
    life, count = world.clusters[0].life, random.choice([2, 7])
    for _ in range(count):
        _put(world, life, random, 2)
        life.become(life.state.compacted_at(life.state.revision))
        world.wait(3)
        _put(world, life, random, 1)
        world.wait(28)
    return f"a job compacts {life.name} at its revision, {count} times"


def _overwrite(world: World, random: Random) -> str:
    life = _any_life(world, random)
    state, key = life.state, random.choice([LINEAGE, SNAPSHOT])
    how = random.choice(["delete all", "delete", "garbage", "earlier", "foreign"])
    earlier = random.choice(life.past).state.keys.get(key)
    if how == "delete all":
        life.become(state.written((), [e for e in state.keys if e.startswith(PREFIX)]))
    elif how == "foreign":
        key = LINEAGE
        life.become(state.written([(key, encode_lineage("f0" * 8), 0)]))
    elif how == "delete" or earlier is None:
        life.become(state.written((), [key]))
    else:
        life.become(
            state.written([(key, earlier.value if how == "earlier" else b"?", 0)])
        )
    return f"overwrite {key.decode()} in {life.name}: {how}"


# -- time, the store and the writer ---------------------------------------------------


def _wait(world: World, random: Random) -> str:
    seconds = random.choice([3, 8, 20, 65])
    world.wait(seconds)
    return f"wait {seconds} s"


def _days(world: World, random: Random) -> str:
    """The daemons run for a minute of each day, which makes it cheap."""
    count = random.choice([1, 5])
    world.bucket.resume(world.now)
    for _ in range(count):
        for cluster in world.clusters:
            cluster.process.kill()
            cluster.daemon.stop()
        world.wait(86400)
        for cluster in world.clusters:
            world.start_writer(cluster, cluster.disk.copy())
        world.wait(2)
        write(world, random)
        world.wait(62 + world.snapshot_seconds)
    return f"{count} days pass"


def _save(world: World, random: Random) -> str:
    life = _any_life(world, random)
    world.run_command(life, product.save)
    return f"snapshot save in {life.name}"


def _held_saves(world: World, random: Random) -> str:
    life, count = world.clusters[0].life, random.choice([1, 2, 3, 6])
    world.bucket.hold([random.choice(["upload", "upload", "complete"])], world.now)
    for _ in range(count):
        world.run_command(life, product.save)
        world.wait(random.choice([0.2, 1.5]))
    world.wait(3)
    meanwhile = random.choice([write, _delete, _users])(world, random)
    world.wait(random.choice([0.1, 2]))
    world.bucket.resume(world.now)
    return f"the store holds {count} snapshot saves; meanwhile {meanwhile}"


def _slow_snapshots(world: World, random: Random) -> str:
    world.snapshot_seconds = random.choice([0, 0.4, 3, 12])
    return f"a snapshot lasts {world.snapshot_seconds} s from now on"


def _prune(world: World, random: Random) -> str:
    cluster = random.choice(world.clusters)
    if cluster.daemon.prunes_since is None:
        return "no pruning"
    world.run_command(cluster.life, product.prune)
    return f"snapshot prune in {cluster.life.name}"


def _store(world: World, random: Random) -> str:
    if world.bucket.calm_since > world.now:
        world.bucket.resume(world.now)
        return "the store answers again"
    verb, calls = random.choice(["holds", "refuses"]), random.choice([_ALL, _WRITING])
    (world.bucket.hold if verb == "holds" else world.bucket.refuse)(calls, world.now)
    return f"the store {verb} {'all calls' if calls is _ALL else 'writes'}"


def _writer(world: World, random: Random) -> str:
    cluster = random.choice(world.clusters)
    process, daemon, life = cluster.process, cluster.daemon, cluster.life
    how = random.choice(["restarts", "dies", "stops", "overlaps with the next"])
    if how in {"restarts", "dies"}:
        process.kill()
    if how == "overlaps with the next":
        world.clock.callLater(3, daemon.stop)
    else:
        daemon.stop()
    world.clock.callLater(5, process.kill)
    if how != "overlaps with the next":
        life.become(life.state.started())
        _put(world, life, random, random.choice([0, 2]))
    disk = cluster.disk.copy() if how == "restarts" else Disk(cluster.disk.identity)
    world.start_writer(cluster, disk)
    return f"the writer of {life.name} {how}"


def _stop(world: World, random: Random) -> str:
    cluster = world.clusters[0]
    life = cluster.life
    was_calm = random.choice([True, False]) and _keeps_up(world)
    was_calm &= len(world.clusters) == 1
    writes = random.choice([0, 1, 5])
    slow_seconds = random.choice([0, 0, 19]) if was_calm else 0

    async def stop_etcd() -> None:
        _put(world, life, random, writes)
        cluster.process.client.is_closed = True
        if slow_seconds:
            world.bucket.hold(_WRITING, world.now)
            world.clock.callLater(slow_seconds, lambda: world.bucket.resume(world.now))

    results: list[bool | Failure] = []
    stopping = Deferred.fromCoroutine(cluster.daemon.stop_in_order(stop_etcd))
    stopping.addBoth(results.append)  # type: ignore[unused-awaitable]
    deadline = world.now + _STOP_SECONDS
    while not results:
        assert world.now < deadline, "systemd would have killed the daemon"
        world.wait(0.5)
    if isinstance(said := results[0], Failure):
        said.raiseException()
    cluster.process.kill()
    folders = [stay.folder for stay in world.stays if stay.life is life]
    if folder := max(folders, default=cluster.daemon.folder):
        restored = world.ask().restore(None, folder.generation)
        world.stops.append(
            Stop(
                folder=folder,
                state=life.state,
                restored=restored,
                said_complete=said,
                was_calm=was_calm,
            )
        )
    life.become(life.state.started())
    world.start_writer(cluster, cluster.disk.copy())
    return f"{life.name} stops in order after {writes} writes, and starts again"


def _clock(world: World, random: Random) -> str:
    world.set_clock(random.choice([0, 0, -2, 2, -40, 40, -300, 300]))
    return f"the writer's clock is {world.clock_error} s ahead"


def _leap(world: World, random: Random) -> str:
    cluster = world.clusters[0]
    usual = world.clock_error
    world.wait(10)  # a clock that was right more briefly would itself look like a leap
    is_clear = len(world.clusters) == 1 and world.clock_errors.is_right_at(world.now)
    is_clear &= _keeps_up(world)
    times = [_between_writes(world, random)]
    if random.choice([False, False, True]):
        times.append(_quiet_time(world, random))
    error = random.choice([1, -1]) * random.choice([45, 300, 7200, 400 * 86400])
    world.set_clock(error)
    world.wait(random.choice([0, 2.5]))
    _put(world, cluster.life, random, 1)
    revision = cluster.life.state.revision
    world.wait(random.choice([1.1, 2.5]))
    world.set_clock(usual)
    then = random.choice(["writes", "quiet, then writes", "quiet"])
    if then != "writes":
        times.append(_quiet_time(world, random))
    if then != "quiet":
        times.append(_between_writes(world, random))
    world.wait(random.choice([0, 0, 125]))  # for a merge
    if is_clear and _keeps_up(world) and (folder := cluster.daemon.folder):
        leap = Leap(cluster.life, folder, revision, error)
        world.clear_times += [(leap, at) for at in times]
    return f"the writer's clock is {error} s ahead for one write; {then}"


def _quiet_time(world: World, random: Random) -> float:
    """Wait, and return a time in the middle."""
    seconds = random.choice([20, 20, 45, 400])
    world.wait(seconds)
    return world.now - seconds / 2


def _keeps_up(world: World) -> bool:
    """Whether the first cluster's log is written, with nothing in its way."""
    world.wait(3)
    promise = world.clusters[0].daemon.promise()
    is_calm = world.bucket.calm_since <= world.now
    return is_calm and promise is not None and promise.writes <= product.TICK_SECONDS


def _between_writes(world: World, random: Random) -> float:
    """Write twice, and return a time in between."""
    for _ in range(2):
        _put(world, world.clusters[0].life, random, 1)
        world.wait(3)
    return world.now - 4.5


def _silent(world: World, random: Random) -> str:
    life = _any_life(world, random)
    if life.silent_until > world.now:
        life.silent_until = world.now
        return f"{life.name} tells the revision of its users again"
    life.silent_until = inf
    return f"{life.name} does not tell the revision of its users"


def _key(world: World, random: Random) -> str:
    if world.key_names[0] == "none":
        return "there is no key"
    world.change_key()
    saved = f"; {_save(world, random)}" if random.choice([True, False]) else ""
    return f"change the {world.key_names[0]}{saved}"


# -- other histories ------------------------------------------------------------------


def _lose_all(world: World) -> None:
    for cluster in list(world.clusters):
        world.lose(cluster)


def _restore(world: World, random: Random) -> str:
    """As e2d does, with a claim, and a revision above all before."""
    world.bucket.resume(world.now)
    wanted = random.choice([None, date_of(world.now - random.uniform(0, 40))])
    answer = world.ask().restore(wanted)
    sources = [
        e for e in world.lives if isinstance(answer, Answer) and e.had(answer.state)
    ]
    if not sources or not isinstance(answer, Answer):
        return "a restore is refused"
    replaced = tuple(dict.fromkeys(each.life.cluster_id for each in world.clusters))
    _lose_all(world)
    world.wait(random.choice([2, 20]))
    names = (each.split("/")[1] for each in world.bucket.content if "/" in each)
    generation = max(int(each[:6]) for each in names) + 1
    first = max(each.state.revision for each in world.lives) + _BILLION
    proposal = RestoreProposal(
        proposal_id=random.randbytes(16).hex(),
        lineage=LINEAGE_ID,
        generation=generation,
        cluster_id=ClusterID(0xC0 + len(world.lives)),
        size=1,
        nodes=(
            InitialMember(
                node_id=NodeID("0" * 16), name=NodeName("n1"), peer_url="http://n1:2380"
            ),
        ),
        replaces=replaced,
        source=SnapshotSource(answer.source),
        first_revision=first,
        ordered=True,
    )
    _claim(world, proposal)
    world.claimed.add(generation)
    past = [e for e in sources[0].past if e.state.revision <= answer.revision]
    state = answer.state.restored(first - answer.revision)
    life = world.new_life(past, state, proposal.cluster_id)
    life.lacks_writes = False
    life.become(
        life.state.written([(LINEAGE, encode_lineage(LINEAGE_ID, generation), 0)])
    )
    world.serve(life, Disk((LINEAGE_ID, generation)))
    return f"e2d restores {answer.revision} as {life.name}, generation {generation}"


def _claim(world: World, proposal: RestoreProposal) -> None:
    async def keys() -> SnapshotKeys:
        return world.keys

    claims = StoreClaims(MemorySnapshotStore(content=world.bucket.content), keys)
    made: list[bool] = []
    claiming = Deferred.fromCoroutine(claims.claim(RestoreClaim.of(proposal)))
    claiming.addCallback(made.append)  # type: ignore[unused-awaitable]
    assert made == [True]


def _by_hand(world: World, random: Random) -> str:
    image = random.choice(world.images[-6:])
    bump, is_same = random.choice([0, 0, 1000, _BILLION]), random.choice([True, False])
    lineage = image.life.past[image.moments - 1].state.keys.get(LINEAGE)
    if lineage is None or LINEAGE_ID.encode() not in lineage.value:
        return "no restore by hand"  # nothing would tie it to these backups
    _lose_all(world)
    world.wait(random.choice([2, 20]))
    past = image.life.past[: image.moments]
    cluster_id = (
        image.life.cluster_id if is_same else ClusterID(0xC0 + len(world.lives))
    )
    revision, writes = past[-1].state.revision, random.choice([0, 0, 3, 15])
    life = world.new_life(past, past[-1].state.restored(bump), cluster_id)
    life.lacks_writes |= is_same and not bump  # its Raft log has gone back
    _put(world, life, random, writes)
    world.serve(life, Disk())
    return (
        f"etcdutl restores {revision} of {image.life.name} as {life.name}, with"
        f" bump {bump} and {'the same' if is_same else 'another'} ID; {writes} writes"
    )


def _boot_image(world: World, random: Random, *, elsewhere: bool = False) -> str:
    image, writes = random.choice(world.images[-6:]), random.choice([0, 0, 3, 15])
    past = image.life.past[: image.moments]
    revision = past[-1].state.revision
    life = world.new_life(past, past[-1].state, image.life.cluster_id)
    if elsewhere:
        life.address, life.fits_store = f"copy{len(world.lives)}:2380", False
    _put(world, life, random, writes)
    world.serve(life, image.disk.copy())
    return f"revision {revision} of {image.life.name} as {life.name}; {writes} writes"


def _set_back(world: World, random: Random) -> str:
    _lose_all(world)
    world.wait(random.choice([2, 20]))
    return f"the disk is set back to {_boot_image(world, random)}"


def _late_store(world: World, random: Random) -> str:
    """A disk that is certainly behind the store serves, and may then move."""
    if len(world.clusters) > 1 or not _keeps_up(world):
        return "no disk is set back"
    world.take_image()
    image = world.images[-1]
    _put(world, image.life, random, 20)
    if not _keeps_up(world):
        return "no disk is set back, after 20 writes"
    overtakes = random.choice([False, True])
    for address in [image.life.address, f"moved{len(world.lives)}:2380"]:
        _lose_all(world)
        past = image.life.past[: image.moments]
        life = world.new_life(past, past[-1].state, image.life.cluster_id)
        life.address, life.lacks_writes = address, True
        first_end = DataEnd(index=life.state.index, revision=life.state.revision)
        if overtakes:
            _put(world, life, random, 60)
            life.become(life.state.compacted_at(life.state.revision))
        world.serve(life, image.disk.copy(), first_end)
        world.wait(15 + 2 * world.snapshot_seconds)
        answer = world.ask().restore(None)
        if isinstance(answer, Answer) and life in world.writers[answer.folder]:
            world.taken_unasked.append(answer.source)
        world.take_image()
        image = world.images[-1]
    how = ", overtakes the store" if overtakes else ""
    return f"the disk is set back by 20 writes{how}, and then moves"


def _unrecorded(world: World, random: Random) -> str:
    """Only a snapshot has the last writes, and etcd is set back to before them."""
    world.bucket.resume(world.now)
    cluster, pause = world.clusters[0], Deferred[None]()
    old, clients = cluster.life, list[LifeClient]()
    image = Image(old, len(old.past), cluster.disk.copy())
    cluster.process.kill()
    cluster.daemon.stop()
    _put(world, old, random, 3)

    async def agent(given: Surroundings) -> None:
        given.client.loses_writes = True
        clients.append(given.client)
        await product.save_and_retry(given, pause)

    world.run_command(old, agent)
    world.wait(world.snapshot_seconds + 1)
    _lose_all(world)
    past = old.past[: image.moments]
    life = world.new_life(past, past[-1].state, old.cluster_id)
    _put(world, life, random, 8)
    how = random.choice(["the record is retried", "reads fail", "no term is known"])
    if how == "the record is retried":
        clients[0].reconnect(life)
        pause.callback(None)
    elif how == "reads fail":
        world.bucket.refuse(["read"], world.now)
        world.clock.callLater(1.5, lambda: world.bucket.resume(world.now))
    elif folder := cluster.disk.folder(old):
        _as_saved_by_command(world, folder, old.state.revision)
    world.serve(life, image.disk)
    return f"{old.name} is set back to before a snapshot as {life.name}; {how}"


def _as_saved_by_command(world: World, folder: ClusterFolder, revision: int) -> None:
    """Make a heartbeat like that of ``e2d snapshot save``, which has no Raft term."""
    content, path = world.bucket.content, heartbeat_path(folder)
    if path in content:
        heartbeat = evolve(
            decode_heartbeat(content[path], folder, ()),
            revision=Revision(revision),
            raft_term=0,
            raft_index=0,
            recorded_at=0,
        )
        content[path] = encode_heartbeat(heartbeat, world.keys.signing_key)


def _clone(world: World, random: Random) -> str:
    if len(world.clusters) > 1:
        cluster = random.choice([*world.clusters, world.clusters[1]])
        world.lose(cluster)
        return f"{cluster.life.name} is stopped"
    if random.choice([True, False]):
        return f"a clone starts from {_boot_image(world, random)}"
    return f"a clone starts elsewhere from {_boot_image(world, random, elsewhere=True)}"


MOVES: Mapping[str, tuple[int, Callable[[World, Random], str]]] = {
    "write": (8, write),
    "wait": (5, _wait),
    "delete": (3, _delete),
    "lease": (4, _lease),
    "users": (3, _users),
    "auth": (3, _auth),
    "compact": (3, _compact),
    "gaps": (1, _gaps),
    "overwrite": (2, _overwrite),
    "days": (1, _days),
    "save": (3, _save),
    "held saves": (2, _held_saves),
    "slow snapshots": (2, _slow_snapshots),
    "prune": (1, _prune),
    "store": (4, _store),
    "writer": (3, _writer),
    "clock": (2, _clock),
    "key": (3, _key),
    "restore": (2, _restore),
    "by hand": (2, _by_hand),
    "set back": (2, _set_back),
    "clone": (2, _clone),
    "leap": (2, _leap),
    "silent": (3, _silent),
    "stop": (3, _stop),
    "late store": (1, _late_store),
    "unrecorded": (2, _unrecorded),
}
"""Each with its weight. New ones go last, so that old seeds can be repeated."""
