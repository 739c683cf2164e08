"""
Changes the gossip keys of all nodes (`IRingKeys`), and answers other nodes' requests.

Note [No packet is lost]
    Each step goes to every node that the ring considers alive or suspect, and the next
    step begins only when all have answered. So all nodes accept a key before the first
    one encrypts with it, and none encrypts with a key any more when the first one drops
    it. A node that joined in the meantime is asked, too. It refuses, because it is not
    locked; the command fails, and has to be repeated. Each command locks all nodes
    before it looks at their keys, so that no other command interferes, not even by a
    late message.

    Dead nodes are not waited for. A node that comes back with the old key is understood
    for ``gossip.keyGrace``, but does not understand the others. Its log says that it
    lacks a key, and an operator has to configure the new one.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any

from attrs import define, evolve, field

from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice, Command, joined
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.keys.keyring import KeyringStore
from e2d.gossip.keys.messages import (
    ID_BYTES,
    NO_KEY,
    KeyAnswer,
    KeyOperation,
    KeyRequest,
    pack_key_message,
    unpack_key_message,
)
from e2d.interfaces import IGossipRing, IRingKeys, KeyChangeRefused, MessageUndelivered
from e2d.model import (
    GossipMember,
    KeyName,
    KeySurvey,
    NodeKeys,
    NodeMeta,
    NodeName,
    name_key,
)
from e2d.support.deadlines import TimedOut, within
from e2d.support.services import PeriodicService, Repeater, start_logged

ANSWER_SECONDS = 5.0
"""
Seconds to wait for a node's answer to a request about gossip encryption keys.

This leaves the node time for two writes to a slow disk. The connection that delivers
the request has a separate time limit.
"""

MAX_ROUNDS = 3
"""
The maximum number of rounds in which a request about gossip keys is sent.

Later rounds go to nodes that did not answer, or that joined in the meantime.
"""

EXPIRY_SECONDS = 60.0
"""Seconds between checks for expired gossip keys, whose grace period lasts days."""


@implementer(IRingKeys)
@define(eq=False, repr=False, kw_only=True)
class RingKeysService(PeriodicService):
    """
    Changes the gossip keys on all nodes, and serves such requests from other nodes.

    :param keyring_store: the keys of this node.
    :param nonce: returns that many random bytes.
    """

    _membership: IGossipRing
    _keyring_store: KeyringStore
    _nonce: Callable[[int], bytes]
    _log: Logger
    _pending_answers: dict[bytes, Deferred[KeyAnswer]] = field(factory=dict, init=False)
    _busy: bool = field(default=False, init=False)

    def __attrs_post_init__(self) -> None:
        self._repeater = Repeater(self._clock, self._turn, log=self._log)
        self._membership.subscribe_to_messages(self._handle_message)

    # -- IRingKeys ----------------------------------------------------------------

    async def survey(self) -> KeySurvey:
        """Ask all live nodes which gossip keys they have; see `IRingKeys.survey`."""
        return await self._ask_all(KeyRequest(operation=KeyOperation.LIST))

    async def add(self, key: bytes, by: str) -> KeyName:
        """Make all nodes accept a new gossip key; see `IRingKeys.add`."""
        name = name_key(key)
        self._log_request("accept the gossip key {key}", name, by)
        await self._with_lock(lambda owner: self._add(owner, key))
        return name

    async def use(self, name: KeyName, by: str) -> None:
        """Make all nodes encrypt with the named gossip key; see `IRingKeys.use`."""
        self._log_request("use the gossip key {key}", name, by)
        await self._with_lock(lambda owner: self._use(owner, name))

    async def remove(self, name: KeyName, by: str) -> None:
        """Make all nodes drop the named gossip key; see `IRingKeys.remove`."""
        self._log_request("stop accepting the gossip key {key}", name, by)
        await self._with_lock(lambda owner: self._remove(owner, name))

    async def rotate(self, key: bytes, by: str) -> KeyName:
        """
        Make all nodes accept a new gossip key, then use it; see `IRingKeys.rotate`.
        """
        name = name_key(key)
        self._log_request("change to the gossip key {key}", name, by)

        async def add_and_use(owner: bytes) -> None:
            await self._add(owner, key)
            await self._use(owner, name)

        await self._with_lock(add_and_use)
        return name

    async def abort(self, by: str) -> KeyName:
        """Undo an unfinished gossip key change on all nodes; see `IRingKeys.abort`."""
        self._log.info(
            "{by} asked all nodes to go back to the previous gossip key", by=by
        )
        return await self._with_lock(self._abort)

    # -- steps, see Note [No packet is lost] ----------------------------------------

    async def _add(self, lock_owner: bytes, key: bytes) -> None:
        own = self._own_keys()
        if name_key(key) == own.primary:
            raise KeyChangeRefused(f"the gossip key {own.primary} is already in use")
        old = own.primary if own.change is None else own.change.old
        await self._require_all(
            KeyRequest(
                operation=KeyOperation.ADD,
                lock_owner=lock_owner,
                name=name_key(key),
                key=key,
                old_name=old,
            )
        )

    async def _use(self, lock_owner: bytes, name: KeyName) -> None:
        survey = await self._apply_on_all(lock_owner, KeyOperation.LOCK)
        lacking = survey.lacking(name)
        if lacking:
            raise KeyChangeRefused(
                Advice(
                    f"the gossip key {name} is not accepted by {', '.join(lacking)}:"
                    " run ",
                    Command("e2d gossip keys add"),
                    " first",
                )
            )
        await self._apply_on_all(lock_owner, KeyOperation.USE, name)
        await self._apply_on_all(lock_owner, KeyOperation.FINISH, name)

    async def _remove(self, lock_owner: bytes, name: KeyName) -> None:
        survey = await self._apply_on_all(lock_owner, KeyOperation.LOCK)
        using = survey.using(name)
        if using:
            raise KeyChangeRefused(
                Advice(
                    f"the gossip key {name} is in use by {', '.join(using)}: first"
                    " switch to another one with ",
                    Command("e2d gossip keys use NAME"),
                )
            )
        await self._apply_on_all(lock_owner, KeyOperation.REMOVE, name)

    async def _abort(self, lock_owner: bytes) -> KeyName:
        survey = await self._apply_on_all(lock_owner, KeyOperation.LOCK)
        changes = {
            keys.change for keys in survey.answers.values() if keys and keys.change
        }
        if len(changes) != 1:
            raise KeyChangeRefused(
                "no change of gossip keys is under way"
                if not changes
                else Advice(
                    "several changes of gossip keys are under way: first choose one of"
                    " their keys with ",
                    Command("e2d gossip keys use NAME"),
                )
            )
        (change,) = changes
        lacking = survey.lacking(change.old)
        if lacking:
            raise KeyChangeRefused(
                Advice(
                    f"the previous gossip key {change.old} is not accepted by"
                    f" {', '.join(lacking)}: run ",
                    Command("e2d gossip keys use", change.new),
                    " instead, or choose another key",
                )
            )
        await self._apply_on_all(lock_owner, KeyOperation.USE, change.old)
        await self._apply_on_all(lock_owner, KeyOperation.REMOVE, change.new)
        return change.old

    async def _apply_on_all(
        self, lock_owner: bytes, operation: KeyOperation, name: KeyName = NO_KEY
    ) -> KeySurvey:
        return await self._require_all(
            KeyRequest(operation=operation, lock_owner=lock_owner, name=name)
        )

    async def _with_lock[T](
        self, change: Callable[[bytes], Coroutine[Any, Any, T]]
    ) -> T:
        """Lock the gossip keys of all nodes, run a change, and always unlock them."""
        if self._busy:
            raise KeyChangeRefused(
                "another `e2d gossip keys` command is running on this node: wait for it"
                " to finish"
            )
        self._busy = True
        owner = self._nonce(ID_BYTES)
        try:
            await self._apply_on_all(owner, KeyOperation.LOCK)
            return await change(owner)
        finally:
            await self._unlock(
                KeyRequest(operation=KeyOperation.UNLOCK, lock_owner=owner)
            )
            self._busy = False

    async def _unlock(self, request: KeyRequest) -> None:
        """
        Ask all live nodes to release the lock that guards changes of the gossip keys.

        Each node is asked only once, even if it misses the request or is locked for
        another change.
        """
        try:
            nodes = self._live_nodes()
        except KeyChangeRefused:
            return
        await gatherResults(
            [Deferred.fromCoroutine(self._ask(node, request)) for node in nodes]
        )

    async def _require_all(self, request: KeyRequest) -> KeySurvey:
        survey = await self._ask_all(request)
        if survey.silent:
            raise KeyChangeRefused(
                Advice(
                    f"no answer from {', '.join(survey.silent)}: repeat the command"
                    " when they are reachable, or when ",
                    Command("e2d gossip members"),
                    " shows them as dead",
                )
            )
        return survey

    async def _ask_all(self, request: KeyRequest) -> KeySurvey:
        """
        Send a request about gossip keys to all live nodes, retrying those that do not
        answer.
        """
        self._own_keys()
        answers: dict[NodeName, NodeKeys | None] = {}
        for _round in range(MAX_ROUNDS):
            answers = {node: answers.get(node) for node in self._live_nodes()}
            missing = [node for node, keys in answers.items() if keys is None]
            if not missing:
                break
            answers.update(await self._ask_each(missing, request))
        return KeySurvey(answers=answers)

    async def _ask_each(
        self, nodes: Sequence[NodeName], request: KeyRequest
    ) -> Mapping[NodeName, NodeKeys | None]:
        """
        Send a request about gossip keys to several nodes concurrently.

        :return: the keys that each node now has; None for a node that did not answer.
        """
        results = await gatherResults(
            [Deferred.fromCoroutine(self._ask(node, request)) for node in nodes]
        )
        answers = dict(zip(nodes, results, strict=True))
        refusals = [
            Advice(f"{node}: ", answer)
            for node, answer in answers.items()
            if isinstance(answer, str)
        ]
        if refusals:
            raise KeyChangeRefused(joined("; ", refusals))
        return {
            node: answer
            for node, answer in answers.items()
            if not isinstance(answer, str)
        }

    async def _ask(self, node: NodeName, request: KeyRequest) -> NodeKeys | str | None:
        """
        Send a request about gossip keys to one node, which may be the local node.

        :return: the keys that it has now, the reason for a refusal, or None for no
            answer.
        """
        if node == self._membership.view().local:
            try:
                return await self._keyring_store.perform(request)
            except KeyChangeRefused as error:
                return error.message
        request = evolve(request, request_id=self._nonce(ID_BYTES))
        answer: Deferred[KeyAnswer] = Deferred()
        self._pending_answers[request.request_id] = answer
        try:
            await self._membership.send_message(node, pack_key_message(request))
            result = await within(self._clock, ANSWER_SECONDS, answer)
        except (MessageUndelivered, TimedOut):
            return None
        finally:
            self._pending_answers.pop(request.request_id, None)
        return result.refusal or result.keys

    # -- keys and nodes ---------------------------------------------------------------

    def _own_keys(self) -> NodeKeys:
        own = self._keyring_store.node_keys
        if self._membership.view().members is None:
            raise KeyChangeRefused("this node is not in a gossip ring")
        if own is None:
            raise KeyChangeRefused(
                "gossip is not encrypted in this cluster: set gossip.keys or caKey on"
                " all nodes first"
            )
        return own

    def _live_nodes(self) -> list[NodeName]:
        """
        The names of the live gossip members, all of which must answer a request to list
        or change gossip keys.

        :raises KeyChangeRefused: a live node cannot answer, as it runs another program.
        """
        members = [
            member
            for member in self._membership.view().members or ()
            if member.gossip_state.live
        ]
        foreign = [member.name for member in members if not _can_answer(member)]
        if foreign:
            raise KeyChangeRefused(
                "the gossip keys cannot be changed by command, because these nodes run"
                " Go e2d or another program that does not support it:"
                f" {', '.join(foreign)}"
            )
        return [member.name for member in members]

    def _log_request(self, what: str, name: KeyName, by: str) -> None:
        self._log.info("{by} asked all nodes to " + what, by=by, key=name)

    # -- direct messages ---------------------------------------------------------------

    def _handle_message(self, sender: NodeName | None, content: bytes) -> None:
        try:
            message = unpack_key_message(content)
        except PayloadError as error:
            self._log.warn(
                "Ignored an invalid gossip message from {sender}: {reason}",
                sender=sender or "an unknown node",
                reason=str(error),
            )
            return
        match message:
            case KeyAnswer():
                pending = self._pending_answers.pop(message.request_id, None)
                if pending is not None and not pending.called:
                    pending.callback(message)
            case KeyRequest() if sender is not None:
                failed = "A request about gossip keys could not be answered"
                start_logged(self._answer(sender, message), self._log, failed)  # type: ignore[unused-awaitable]
            case _:
                pass

    async def _answer(self, sender: NodeName, request: KeyRequest) -> None:
        own = self._keyring_store.node_keys
        if own is None:
            return  # without encryption there are no keys to speak of
        refusal = ""
        try:
            own = await self._keyring_store.perform(request)
        except KeyChangeRefused as error:
            refusal = error.message
        answer = KeyAnswer(request_id=request.request_id, refusal=refusal, keys=own)
        try:
            await self._membership.send_message(sender, pack_key_message(answer))
        except MessageUndelivered as error:
            self._log.info("{error}", error=str(error))  # it will ask again

    async def _turn(self) -> float:
        """Drop expired gossip keys, and return the seconds until the next check."""
        try:
            await self._keyring_store.expire()
        except KeyChangeRefused as error:
            self._log.error("{reason}", reason=error.message)
        return EXPIRY_SECONDS


def _can_answer(member: GossipMember) -> bool:
    return isinstance(member.meta, NodeMeta)
