"""Changes of etcd's keys, as its database stores them."""

from __future__ import annotations

from typing import NamedTuple

from attrs import frozen


class Change(NamedTuple):
    """
    A put or a delete of one key. A tuple, since there are thousands a second.

    :param row: etcd's ``KeyValue``, encoded; of a delete it has only the key.
    """

    revision: int
    is_delete: bool
    row: bytes


@frozen
class Changes:
    """
    Whole revisions, in their order.

    :param leases: the ids of those that the puts name.
    """

    changes: list[Change]
    leases: frozenset[int]
