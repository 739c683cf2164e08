"""
Believes the keys that remove voters only if a node has confirmed them.

Note [Confirmed keys]

Any client that may write below ``/`` can write the target size or a removal request. So
the node that takes a command also confirms the value, on its disk and in gossip. All
nodes copy the newest confirmation of each key, which so outlives that node.

A removal needs both the key and its confirmation. A confirmation may be outdated, so
it removes nothing by itself. Nor is it written back to the key: the key may only be
ahead of gossip.

See "A key is not an order" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import define, evolve, field

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.cluster.etcd_keys import (
    PREFIX,
    SIZE,
    ClusterKeys,
    RemovalRequest,
    SizeInForce,
    encode_size,
    read_size,
)
from e2d.cluster.membership.members import title
from e2d.cluster.membership.size import agreed_size, odd
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Membership, Situation
from e2d.model import ClusterID, MemberID, RestorePhase, format_id
from e2d.model.peer_state import MAX_CONFIRMATIONS, Confirmation

_OF_SIZE = MemberID(0)


@define(eq=False)
class ConfirmedKeys:
    """The newest confirmation of each key that this node knows of."""

    _newest: dict[MemberID, Confirmation] = field(factory=dict, init=False)
    _cluster_id: ClusterID = field(default=ClusterID(0), init=False)

    def confirm_size(self, size: SizeInForce, revision: int) -> None:
        """Confirm the target size that etcd had at ``revision``."""
        self._confirm(_OF_SIZE, encode_size(size).decode(), revision)

    def confirm_request(
        self, member_id: MemberID, request: RemovalRequest | None, revision: int
    ) -> None:
        """Confirm a request to remove a member, or with None that it was withdrawn."""
        self._confirm(member_id, _word(request), revision)

    def update(
        self, situation: Situation, saved: Iterable[Confirmation]
    ) -> Observation:
        """
        Return the observation with the keys that count, and with the confirmations that
        this node is to save and gossip.

        :param saved: the confirmations on this node's disk.
        """
        observation = situation.observation
        membership = situation.membership
        # Until its first write, a restored cluster has the keys of its snapshot.
        is_closed = observation.recovery_record.phase is RestorePhase.QUARANTINE
        if membership is not None and observation.keys is not None:
            self._collect(membership, saved)
            if not is_closed:
                self._confirm_unasked(membership)
                observation = evolve(observation, keys=self._believed(membership))
        confirmations = sorted(self._newest.values(), key=lambda one: one.member_id)
        return evolve(
            observation, confirmations=tuple(confirmations[:MAX_CONFIRMATIONS])
        )

    def _value(self, member_id: MemberID) -> str:
        known = self._newest.get(member_id)
        return "" if known is None else known.value

    def _confirm(self, member_id: MemberID, value: str, revision: int) -> None:
        known = self._newest.get(member_id)
        serial = revision if known is None else max(revision, known.serial + 1)
        self._newest[member_id] = Confirmation(
            serial, self._cluster_id, member_id, value
        )

    def _collect(self, membership: Membership, saved: Iterable[Confirmation]) -> None:
        known = [*self._newest.values(), *saved]
        for peer in membership.peers:
            known += peer.state.confirmations if peer.state else ()
        self._cluster_id = membership.cluster_id
        subjects = membership.member_ids | {_OF_SIZE}
        self._newest = {
            confirmation.member_id: confirmation
            for confirmation in sorted(known)
            if confirmation.cluster_id == self._cluster_id
            and confirmation.member_id in subjects
        }

    def _confirm_unasked(self, membership: Membership) -> None:
        """Confirm a target size for which no node can have taken a command."""
        revision = membership.status.revision
        stored = _among(membership.keys.size, membership)
        confirmed = self._size(membership)
        if stored is None or stored == confirmed:
            return
        if confirmed is None:
            # The first size counts. The earlier a node saw it, the higher the serial.
            self.confirm_size(_without_surplus(stored, membership), -revision)
        elif stored == agreed_size(membership, confirmed):
            self.confirm_size(stored, revision)

    def _size(self, membership: Membership) -> SizeInForce | None:
        return _among(read_size(self._value(_OF_SIZE).encode()), membership)

    def _believed(self, membership: Membership) -> ClusterKeys:
        keys = membership.keys
        requests = keys.removal_requests
        unconfirmed = frozenset(
            member_id
            for member_id in requests.keys() & membership.member_ids
            if _word(requests[member_id]) != self._value(member_id)
        )
        keys = evolve(
            keys,
            removal_requests={
                member_id: requests[member_id]
                for member_id in requests
                if member_id not in unconfirmed
            },
            unconfirmed_requests=unconfirmed,
        )
        size = self._size(membership)
        is_unclear = keys.unusable & {SIZE, PREFIX}
        if size is None or size == _among(keys.size, membership) or is_unclear:
            return keys
        size = _without_surplus(size, membership)
        return evolve(keys, size=size, size_overruled=True, stored_size=keys.size)


def _word(request: RemovalRequest | None) -> str:
    return "" if request is None else "replace" if request.replace else "remove"


def _among(size: SizeInForce | None, membership: Membership) -> SizeInForce | None:
    """A target size without the chosen members that have been removed."""
    return size and evolve(size, leaving=size.leaving & membership.member_ids)


def _without_surplus(size: SizeInForce, membership: Membership) -> SizeInForce:
    """A target size, raised so far that it removes no voter."""
    least = odd(len(membership.voters))
    return SizeInForce(size=max(size.size, least), configured=size.configured)


def unconfirmed_warnings(membership: Membership) -> list[Problem]:
    """A warning for each key that e2d ignores because no node has confirmed it."""
    keys = membership.observation.keys
    if keys is None:
        return []
    warnings = [
        Problem(
            f"a request to remove {title(view.member)} is ignored, because no node"
            " confirms it",
            Advice(
                "repeat the command if it was yours, or else run ",
                Command("e2d member remove --cancel", format_id(view.member_id)),
            ),
        )
        for view in membership.members
        if view.member_id in keys.unconfirmed_requests
    ]
    if keys.stored_size is not None:
        warnings.append(
            Problem(
                f"the key {SIZE.decode()} (size {keys.stored_size.size}) is ignored,"
                " because no node confirms it; a client or a mirror may have written"
                f" it. The target size stays {membership.size}",
                Advice(
                    "to rewrite the key, run ",
                    Command("e2d scale", str(membership.size)),
                ),
            )
        )
    return warnings
