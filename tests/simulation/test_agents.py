"""Three agents poll a simulated etcd, while others do things to it."""

import contextlib
from datetime import UTC, datetime
from importlib import import_module
from random import Random
from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.agent.election import Election
from e2d.agent.shared_address import SharedAddressCheck
from e2d.cluster.backups import agents
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.cluster.policy import Policy
from e2d.interfaces import EtcdError
from e2d.model import StoreAnswer, StoredCluster, StoreState
from e2d.model.store import Elsewhere
from e2d.model.summary import Setting
from e2d.snapshots.reading.cluster_state import read_own_keys
from e2d.support.loop_state import LoopState
from simulation.etcd.changes import FakeChangeSource
from simulation.etcd.world import EtcdWorld
from tests.fakes.worlds import founding
from tests.options import LONG, examples, thorough
from tests.simulation.changed import load_changed

NAMES = ("n1", "n2", "n3")
MODULES = [
    "cluster.backups.agents",
    *(f"agent.{e}" for e in ("address", "duties", "election", "identity", "monitor")),
]
SEEDS = range(300 if LONG else examples(8))
TAKEOVER_SECONDS = 14


class Client(FakeChangeSource):
    """It has room for the lineage."""

    lineage = None
    strangers = 0


class Agent:
    """The real monitor. In place of backups, it only has duties."""

    def __init__(self, run, name) -> None:
        self.name, self.fails, parts = name, False, run.parts

        def now():
            return datetime.fromtimestamp(run.clock.seconds(), UTC)

        state, client = LoopState(run.clock, now), run.client(name)
        self.duties = parts["agent.duties"].AgentDuties(state)
        self.monitor = parts["agent.monitor"].EtcdMonitor(
            clock=run.clock,
            wall_clock=now,
            client=client,
            address=parts["agent.address"].AddressCheck(
                lambda: run.client(name), lambda: succeed(set())
            ),
            shared=SharedAddressCheck(
                clock=run.clock,
                client=client,
                connect=run.client,
                resolve=lambda: succeed(set()),
            ),
            identity=parts["agent.identity"].Identity(client, run.dice.randbytes),
            election=parts["agent.election"].Election(client),
            generations=SimpleNamespace(doubt=lambda: None),
            state=state,
            policy=Policy(required_size=1, peer_url="", store="store"),
            name=name,
            store=lambda _age: run.store,
            change_log=lambda: None,
            fails=lambda: self.fails and self.duties.takes_snapshots(),
        )
        self.monitor.startService()


class Run:
    """Each move is followed by the time of a takeover, and then by a check."""

    def __init__(self, parts, seed, store=None) -> None:
        self.parts, self.dice, self.clock = parts, Random(seed), Clock()
        self.store, self.is_full = store or StoreAnswer(StoreState.EMPTY), False
        self.world = EtcdWorld(self.clock, self.dice)
        for name in NAMES:
            self.world.add(name)
        self.world.found(*NAMES)
        self.agents = {name: Agent(self, name) for name in NAMES}

    def client(self, name):
        """Of one member."""
        machine = self.world.machines[name]
        return Client(world=self.world, origin=machine, url=machine.client_url)

    def ask(self, method, *arguments):
        """Make a call that etcd answers at once. None if it refuses."""
        found = [None]

        async def call() -> None:
            with contextlib.suppress(EtcdError):
                found.append(await getattr(self.client("n1"), method)(*arguments))

        Deferred.fromCoroutine(call())
        return found[-1]

    def writers(self):
        """Those that write after the time of a takeover."""
        self.clock.pump([0.5] * 2 * TAKEOVER_SECONDS)
        return [each for each in self.agents.values() if each.duties.takes_snapshots()]

    def check(self) -> None:
        """Backups go on, in one folder."""
        writers = self.writers()
        able = [each for each in writers if not each.fails]
        assert able, "no agent writes"
        assert len(able) == 1 or self.is_full, "several agents write"
        for each in writers:
            folder = each.duties.log_folder()
            own = StoredCluster(
                lineage=folder.lineage, generation=1, cluster_id=folder.cluster_id
            )
            assert self.store.clusters in {(), (own,)}, "a second lineage"
            self.store = StoreAnswer(StoreState.HOLDS, clusters=(own,))
            assert each.duties.may_prune() != self.is_full, "pruning"

    def play(self) -> None:
        """Make twelve moves, and then wipe etcd."""
        moves = (self.kill_agent, self.kill_member, self.fail, self.fill, self.delete)
        self.check()
        for _ in range(12):
            self.dice.choice([*moves, self.overwrite])(self.dice.choice(NAMES))
            self.check()
        self.wipe()
        self.restart(self.dice.choice(NAMES))
        assert not self.writers(), "a wiped etcd is backed up"
        assert self.ask("status").revision == 1, "a wiped etcd is written to"

    def wipe(self) -> None:
        """Start a new cluster that has the old one's ID."""
        for name in NAMES:
            self.world.replace_machine(name)
        self.world.clusters.clear()
        self.world.found(*NAMES)

    def restart(self, name) -> None:
        """Kill an agent, and start it at once."""
        self.agents[name].monitor._repeater.stop()
        self.agents[name] = Agent(self, name)

    def kill_agent(self, name) -> None:
        """For a while."""
        self.agents.pop(name).monitor._repeater.stop()
        self.check()
        self.agents[name] = Agent(self, name)

    def kill_member(self, name) -> None:
        """For a while."""
        self.world.kill(name)
        self.check()
        self.world.run(founding(name, name))

    def fail(self, name) -> None:
        """An agent's store fails for a while."""
        self.agents[name].fails = True
        self.check()
        self.agents[name].fails = False

    def fill(self, _name) -> None:
        """Raise or clear NOSPACE."""
        change = "disarm" if self.is_full else "raise_alarm"
        self.ask(change, self.ask("status").member_id, "NOSPACE")
        self.is_full = not self.is_full

    def delete(self, _name) -> None:
        """All keys, and their history. No agent may remember them."""
        self.ask("delete", b"\0", b"\0")
        self.ask("compact", self.ask("status").revision)
        for each in self.dice.choice([NAMES, ()]):
            self.restart(each)

    def overwrite(self, _name) -> None:
        """The lineage key."""
        self.ask("put", LINEAGE, encode_lineage("f" * 16), None)


class AgentTests(SynchronousTestCase):
    """The agents pass, and each mutant fails."""

    def test_seeds(self) -> None:
        """One agent writes, of its own cluster only."""
        parts = {each: import_module(f"e2d.{each}") for each in MODULES}
        for seed in SEEDS:
            Run(parts, seed).play()

    def assert_caught(self, words, *edit) -> None:
        """Some seed fails with these words."""
        parts = load_changed(self.id(), MODULES, [edit], MODULES)
        with self.assertRaisesRegex(AssertionError, words):
            for seed in range(30):
                Run(parts, seed).play()

    @thorough
    def test_no_mark(self) -> None:
        """A delete looks like a wipe."""
        edit = "await self._mark(keys.lineage)", "pass"
        self.assert_caught("no agent writes", "agent.identity", *edit)

    @thorough
    def test_store_ignored(self) -> None:
        """An agent that starts accepts any etcd."""
        edit = "store.clusters if store else ()", "()"
        self.assert_caught("wiped|second lineage|no agent", "agent.monitor", *edit)

    @thorough
    def test_stale_key(self) -> None:
        """A writer that fails under NOSPACE keeps its key."""
        edit = "await self.leave()", "pass"
        self.assert_caught("no agent writes", "agent.election", *edit)

    @thorough
    def test_prunes_when_full(self) -> None:
        """Alarms are ignored."""
        self.assert_caught("pruning", "agent.duties", "not observation.alarms and ", "")


class EmptiedStoreTests(SynchronousTestCase):
    """New agents find an empty etcd and an empty store."""

    def test_unchecked(self) -> None:
        """They wait until the old versions and the copy have answered."""
        parts = {name: import_module(f"e2d.{name}") for name in MODULES}
        unchecked = StoreAnswer(
            StoreState.EMPTY, elsewhere=Elsewhere(problem=Problem("503"))
        )
        run = Run(parts, 0, unchecked)
        self.assertEqual(run.writers(), [])
        run.store = StoreAnswer(StoreState.EMPTY)
        run.check()


class EncryptionTests(SynchronousTestCase):
    """An agent remembers that another one encrypts."""

    def test_switched_off(self) -> None:
        """Only until that one is back without encryption, or backups would wait."""
        run = Run({name: import_module(f"e2d.{name}") for name in MODULES}, 0)
        client = run.client("n1")
        first, second = Election(client), Election(client)

        def sees_encryption(election, name, text):
            settings = (Setting("snapshot.encryption", text),)
            own = agents.Agent(name=name, member_id=1, settings=settings)
            items = self.successResultOf(read_own_keys(client)).items
            others = election.take_part(own, items, may_write=True)
            return self.successResultOf(others).any_has_encrypted

        sees_encryption(second, "b", "true")
        self.assertTrue(sees_encryption(first, "a", "false"))
        self.successResultOf(second.leave())
        self.assertTrue(sees_encryption(first, "a", "false"))
        sees_encryption(second, "b", "false")
        self.assertFalse(sees_encryption(first, "a", "false"))


class ReplacedEtcdTests(SynchronousTestCase):
    """A restored etcd takes the old one's place between two polls."""

    def test_same_term(self) -> None:
        """It serves only from then on, so earlier heartbeats show no second cluster."""
        run = Run({name: import_module(f"e2d.{name}") for name in MODULES}, 0)
        run.check()
        monitor, status = run.agents["n1"].monitor, run.ask("status")
        self.assertLess(monitor._serving(status).since, run.clock.seconds())
        restored = evolve(status, cluster_id=7, raft_index=10**15)
        self.assertEqual(monitor._serving(restored).since, run.clock.seconds())
