"""The values of e2d's keys in etcd that a node has confirmed."""

from __future__ import annotations

from attrs import frozen

from e2d.model.identities import ClusterID, MemberID

MAX_CONFIRMATIONS = 24
"""The most confirmations that are kept: one for the size, and one for each member."""

_MAX_VALUE = 400
"""The character limit of a value: enough for a size that names all members."""


@frozen(order=True)
class Confirmation:
    """
    A node's word that the value of a key in etcd is the wish of an operator.

    :param serial: of two confirmations of one key, the higher one counts.
    :param member_id: the member that a removal request names; 0 for the target size.
    """

    serial: int
    cluster_id: ClusterID
    member_id: MemberID
    value: str

    def values(self) -> list[object]:
        """Encode the confirmation as a list, for other nodes and for the disk."""
        return [self.serial, self.cluster_id, self.member_id, self.value]


def read_confirmations(values: object) -> tuple[Confirmation, ...] | None:
    """Decode confirmations, without the invalid ones; None if this is no list."""
    if not isinstance(values, list):
        return None
    return tuple(filter(None, map(_confirmation, values[:MAX_CONFIRMATIONS])))


def _confirmation(values: object) -> Confirmation | None:
    match values:
        case [int(serial), int(cluster), int(member), str(value), *_] if (
            abs(serial) < 2**63
            and 0 <= min(cluster, member) <= max(cluster, member) < 2**64
            and len(value) <= _MAX_VALUE
            and value.isascii()
        ):
            return Confirmation(serial, ClusterID(cluster), MemberID(member), value)
    return None
