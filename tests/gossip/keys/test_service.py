"""Tests of `e2d.gossip.keys.service`: keys change without losing a packet."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from random import Random

from twisted.internet.defer import Deferred
from twisted.logger import LogEvent, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from e2d.gossip.keys.keyring import FILE_NAME
from e2d.gossip.keys.messages import NO_KEY, KeyOperation, KeyRequest
from e2d.gossip.keys.service import RingKeysService
from e2d.interfaces import IRingKeys, KeyChangeRefused
from e2d.model import KeyName, KeySurvey, name_key
from tests.gossip.key_nodes import GRACE, KeyNode, KeyRing
from tests.options import LONG, examples, slow

A, B, C = (bytes([number]) * 32 for number in (1, 2, 3))


class KeyChangesTests(SynchronousTestCase):
    """Three nodes on a reliable network."""

    def setUp(self) -> None:
        """Given a ring that encrypts with key A."""
        self.ring = KeyRing()
        self.nodes = [self.ring.add(A) for _ in range(3)]
        self.first = self.nodes[0].changes

    def done[T](self, work: Awaitable[T]) -> T:
        """It is done at once."""
        return self.successResultOf(Deferred.fromCoroutine(work))  # type: ignore[arg-type]

    def refused[T](self, work: Awaitable[T]) -> str:
        """The reason for a refusal."""
        failure = self.failureResultOf(
            Deferred.fromCoroutine(work),  # type: ignore[arg-type]
            KeyChangeRefused,
        )
        error = failure.value
        assert isinstance(error, KeyChangeRefused)
        return error.message

    def keys(self) -> list[tuple[bytes, ...]]:
        """What each node has, the one in use first."""
        return [node.keyring.keys for node in self.nodes]

    def test_interface(self) -> None:
        """It is what the API asks for."""
        self.assertTrue(verifyObject(IRingKeys, self.first))

    def test_survey(self) -> None:
        """Each node returns the names of its keys."""
        survey = self.done(self.first.survey())
        self.assertEqual(set(survey.answers), {"n1", "n2", "n3"})
        self.assertEqual(survey.using(name_key(A)), ("n1", "n2", "n3"))

    def test_rotate(self) -> None:
        """All use the new key, and accept the old one for its grace."""
        self.assertEqual(self.done(self.first.rotate(B, "uid 0")), name_key(B))
        self.assertEqual(self.keys(), [(B, A)] * 3)
        survey = self.done(self.first.survey())
        self.assertEqual({keys.change for keys in answers(survey)}, {None})

    def test_the_old_key_retires(self) -> None:
        """After the grace no node accepts the old key, without any request."""
        for node in self.nodes:
            node.changes.startService()
            self.addCleanup(node.changes.stopService)
        self.ring.clock.advance(0)
        self.done(self.first.rotate(B, "uid 0"))
        self.ring.clock.advance(GRACE.total_seconds() - 120)
        self.assertEqual(self.keys(), [(B, A)] * 3)
        self.ring.clock.advance(120)
        self.ring.clock.advance(60)
        self.assertEqual(self.keys(), [(B,)] * 3)

    def test_step_by_step(self) -> None:
        """Add, use, remove."""
        name = self.done(self.first.add(B, "uid 0"))
        self.assertEqual(self.keys(), [(A, B)] * 3)
        self.done(self.nodes[1].changes.use(name, "uid 0"))
        self.done(self.nodes[2].changes.remove(name_key(A), "uid 0"))
        self.assertEqual(self.keys(), [(B,)] * 3)

    def test_use_what_not_all_accept(self) -> None:
        """The error names the nodes without the key, and no node uses it."""
        self.done(self.first.add(B, "uid 0"))
        self.nodes.append(self.ring.add(A))
        message = self.refused(self.first.use(name_key(B), "uid 0"))
        self.assertIn("n4", message)
        self.assertEqual({keys[0] for keys in self.keys()}, {A})

    def test_remove_what_is_in_use(self) -> None:
        """The error names the nodes that use the key."""
        message = self.refused(self.first.remove(name_key(A), "uid 0"))
        self.assertIn("n1, n2, n3", message)

    def test_abort_before_it_is_used(self) -> None:
        """The new key goes."""
        self.done(self.first.add(B, "uid 0"))
        back = self.done(self.nodes[2].changes.abort("uid 0"))
        self.assertEqual(back, name_key(A))
        self.assertEqual(self.keys(), [(A,)] * 3)

    def test_abort_after_some_use_it(self) -> None:
        """All go back first, and then the new key goes."""
        name = self.done(self.first.add(B, "uid 0"))
        for wish in (KeyOperation.LOCK, KeyOperation.USE, KeyOperation.UNLOCK):
            request = KeyRequest(operation=wish, name=name)
            self.done(self.nodes[1].holder.perform(request))
        self.done(self.first.abort("uid 0"))
        self.assertEqual(self.keys(), [(A,)] * 3)

    def test_nothing_to_abort(self) -> None:
        """A change that is over is not undone."""
        self.refused(self.first.abort("uid 0"))
        self.done(self.first.rotate(B, "uid 0"))
        self.refused(self.first.abort("uid 0"))

    def test_two_changes_at_once(self) -> None:
        """The second change is refused, and the error names the first."""
        self.done(self.first.add(B, "uid 0"))
        message = self.refused(self.nodes[1].changes.rotate(C, "uid 0"))
        self.assertIn(name_key(B), message)

    def test_another_node_goes_on(self) -> None:
        """Another node can complete a change whose first node is gone."""
        name = self.done(self.first.add(B, "uid 0"))
        self.ring.kill(self.nodes[0])
        self.ring.clock.advance(10)
        self.done(self.nodes[1].changes.use(name, "uid 0"))
        self.assertEqual(self.keys()[1:], [(B, A)] * 2)

    def test_a_node_that_does_not_answer(self) -> None:
        """Nothing goes on without it; it is named."""
        self.nodes[2].lossy.loss = 1.0
        adding = Deferred.fromCoroutine(self.first.add(B, "uid 0"))
        for _ in range(60):
            self.ring.clock.advance(1)
        failure = self.failureResultOf(adding, KeyChangeRefused)
        self.assertIn("n3", str(failure.value))
        self.assertEqual({keys[0] for keys in self.keys()}, {A})

    def test_no_ring(self) -> None:
        """A node that does not gossip refuses."""
        self.nodes[0].ring.hinder("the port is taken")
        self.assertIn("not in a gossip ring", self.refused(self.first.survey()))

    def test_no_keys(self) -> None:
        """A ring without encryption refuses: a new key would be sent in the clear."""
        self.done(self.nodes[0].holder.load(()))
        self.assertIn("not encrypted", self.refused(self.first.add(B, "uid 0")))

    def test_no_key_in_the_log(self) -> None:
        """Names are logged; keys never."""
        events: list[LogEvent] = []
        globalLogPublisher.addObserver(events.append)
        self.addCleanup(globalLogPublisher.removeObserver, events.append)
        self.done(self.first.rotate(B, "uid 0"))
        said = repr(events)
        self.assertIn(name_key(B), said)
        for form in (B.hex(), repr(B)):
            self.assertNotIn(form, said)


class PersistenceTests(SynchronousTestCase):
    """Changed keys survive a restart."""

    def test_restart(self) -> None:
        """A node comes back with the ring's key, whatever it is configured with."""
        ring = KeyRing()
        node, _other = ring.add(A), ring.add(A)
        self.successResultOf(Deferred.fromCoroutine(node.changes.rotate(B, "uid 0")))
        directory = node.holder._directory
        ring.kill(node)
        again = ring.add(A, directory=directory)
        self.assertEqual(again.keyring.keys, (B, A))
        self.assertIsNone(ring.unread())

    def test_only_its_owner_reads_it(self) -> None:
        """There are keys in it."""
        ring = KeyRing()
        node = ring.add(A)
        self.successResultOf(Deferred.fromCoroutine(node.changes.add(B, "uid 0")))
        path = os.path.join(node.holder._directory, FILE_NAME)
        self.assertEqual(os.stat(path).st_mode & 0o777, 0o600)

    def test_a_file_that_cannot_be_understood(self) -> None:
        """It is kept aside, and the configured keys are used."""
        ring = KeyRing()
        directory = ring.add(A).holder._directory
        path = os.path.join(directory, FILE_NAME)
        with open(path, "w", encoding="utf-8") as file:
            file.write("{")
        self.assertEqual(ring.add(A, directory=directory).keyring.keys, (A,))
        self.assertTrue(os.path.exists(f"{path}.aside"))


MINUTES = 600
"""In seconds: all that a command waits for."""


class Reckless(RingKeysService):
    """A faulty variant: uses a key without checking that all nodes accept it."""

    async def _use(self, owner: bytes, name: KeyName) -> None:
        await self._apply_on_all(owner, KeyOperation.USE, name)


class Impatient(RingKeysService):
    """A faulty variant: does not wait for nodes that do not answer."""

    async def _require_all(self, request: KeyRequest) -> KeySurvey:
        return await self._ask_all(request)


class Hasty(RingKeysService):
    """A faulty variant: removes a key before all nodes use another one."""

    async def _remove(self, owner: bytes, name: KeyName) -> None:
        await self._apply_on_all(owner, KeyOperation.REMOVE, name)


class Backward(RingKeysService):
    """
    A faulty variant: an abort removes the new key before all nodes use the old one.
    """

    async def _apply_on_all(
        self, owner: bytes, wish: KeyOperation, name: KeyName = NO_KEY
    ) -> object:
        if wish is KeyOperation.USE and name == name_key(A):
            return None
        return await super()._apply_on_all(owner, wish, name)


class SimulationTests(SynchronousTestCase):
    """Lost messages, dying nodes and new nodes during changes."""

    timeout = 3600.0

    def run_seed(self, seed: int, make: type[RingKeysService]) -> str | None:
        """What was not read, and when; None: everybody always read everybody."""
        ring = KeyRing(seed, make)
        for _ in range(4):
            ring.add(A)
        random = Random(seed)
        unread = None
        for _ in range(40):
            self.strike(ring, random)
            for _ in range(20):
                ring.clock.advance(0.5)
                unread = unread or ring.unread()
        for _ in range(MINUTES):
            ring.clock.advance(1.0)  # what is under way comes to its end
        return unread and f"seed {seed}: {unread}"

    def strike(self, ring: KeyRing, random: Random) -> None:
        """Something happens."""
        alive = [node for node in ring.nodes if node.up]
        node = random.choice(alive)
        for each in alive:
            each.lossy.loss = random.choice((0.0, 0.0, 0.0, 0.4, 1.0))
        key = random.choice((A, B, C))
        acts: list[Callable[[], object]] = [
            lambda: node.changes.rotate(key, "sim"),
            lambda: node.changes.add(key, "sim"),
            lambda: node.changes.use(name_key(key), "sim"),
            lambda: node.changes.remove(name_key(key), "sim"),
            lambda: node.changes.abort("sim"),
        ]
        what = random.choice((0, 0, 1, 1, 2, 2, 3, 3, 4, 4, 5, 6))
        if what < len(acts):
            doing = Deferred.fromCoroutine(acts[what]())  # type: ignore[arg-type]
            doing.addErrback(lambda failure: failure.trap(KeyChangeRefused))
        elif what == len(acts) and len(alive) > 2:
            ring.kill(node)
        elif len(alive) < 6:
            self.newcomer(ring, node)

    def newcomer(self, ring: KeyRing, known: KeyNode) -> None:
        """It is configured with what one of the ring accepts: else it never enters."""
        in_use = {node.keyring.keys[0] for node in ring.nodes if node.up}
        if in_use <= set(known.keyring.keys) and all(
            known.keyring.keys[0] in node.keyring.keys for node in ring.nodes if node.up
        ):
            ring.add(*known.keyring.keys)

    @slow
    def test_seeds(self) -> None:
        """No packet is lost, whatever happens."""
        for seed in range(400 if LONG else examples(25)):
            self.assertIsNone(self.run_seed(seed, RingKeysService))


class OrderTests(SynchronousTestCase):
    """Without any one rule of the order, a node cannot decrypt another's packets."""

    def partly(
        self, make: type[RingKeysService], wish: KeyOperation, *ready: int
    ) -> tuple[KeyRing, RingKeysService]:
        """
        Three nodes, of which only some completed the last step towards key B.

        :param wish: the step.
        :param ready: the nodes that completed it.
        """
        ring = KeyRing(make=make)
        for _ in range(3):
            ring.add(A)
        steps = (
            [KeyOperation.ADD]
            if wish is KeyOperation.ADD
            else [KeyOperation.ADD, KeyOperation.USE]
        )
        for step in steps:
            for number, node in enumerate(ring.nodes):
                if step is not wish or number in ready:
                    self.asked(node, step)
        return ring, ring.nodes[0].changes

    def asked(self, node: KeyNode, wish: KeyOperation) -> None:
        """One node does one step."""
        for each in (KeyOperation.LOCK, wish, KeyOperation.UNLOCK):
            request = KeyRequest(
                operation=each, name=name_key(B), key=B, old_name=name_key(A)
            )
            self.successResultOf(Deferred.fromCoroutine(node.holder.perform(request)))

    def tried(self, work: Awaitable[object]) -> None:
        """Whether it is refused or not."""
        doing = Deferred.fromCoroutine(work)  # type: ignore[arg-type]
        doing.addErrback(lambda failure: failure.trap(KeyChangeRefused))
        self.successResultOf(doing)

    def test_nobody_uses_what_not_all_accept(self) -> None:
        """A key is used only when all nodes accept it."""
        for make, lost in ((RingKeysService, False), (Reckless, True)):
            ring, changes = self.partly(make, KeyOperation.ADD, 0, 1)
            self.tried(changes.use(name_key(B), "uid 0"))
            self.assertIs(ring.unread() is not None, lost, make.__doc__)

    def test_nobody_drops_what_somebody_uses(self) -> None:
        """A key is dropped only when no node uses it."""
        for make, lost in ((RingKeysService, False), (Hasty, True)):
            ring, changes = self.partly(make, KeyOperation.USE, 1)
            self.tried(changes.remove(name_key(B), "uid 0"))
            self.assertIs(ring.unread() is not None, lost, make.__doc__)

    def test_all_go_back_before_the_new_key_goes(self) -> None:
        """An abort is a change like any other."""
        for make, lost in ((RingKeysService, False), (Backward, True)):
            ring, changes = self.partly(make, KeyOperation.USE, 1)
            self.tried(changes.abort("uid 0"))
            self.assertIs(ring.unread() is not None, lost, make.__doc__)

    def test_who_does_not_answer_is_waited_for(self) -> None:
        """Silence is not consent."""
        for make, lost in ((RingKeysService, False), (Impatient, True)):
            ring = KeyRing(make=make)
            for _ in range(3):
                ring.add(A)
            ring.memory.cut(ring.nodes[0].ring, ring.nodes[2].ring)
            doing = Deferred.fromCoroutine(ring.nodes[0].changes.rotate(B, "uid 0"))
            doing.addErrback(lambda failure: failure.trap(KeyChangeRefused))
            for _ in range(MINUTES):
                ring.clock.advance(1.0)
            self.assertIs(ring.unread() is not None, lost, make.__doc__)


def answers(survey: KeySurvey) -> list:  # type: ignore[type-arg]
    """The answers of the nodes that answered."""
    return [keys for keys in survey.answers.values() if keys is not None]
