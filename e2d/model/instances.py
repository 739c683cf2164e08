"""Machines as discovery knows them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from enum import Enum

from attrs import field, frozen
from attrs.validators import instance_of, matches_re, optional

from e2d.model.identities import Address

INSTANCE_ID = r"[!-~]{1,64}"
"""The form of an id: it is gossiped, stored and printed."""


def read_instance_id(value: object) -> str | None:
    """An id from another node or a store; None if it is none."""
    valid = isinstance(value, str) and re.fullmatch(INSTANCE_ID, value)
    return str(value) if valid else None


Scopes = tuple[tuple[str, str], ...]
"""Instance ids, each with the scope in which discovery has listed it."""


def instance_fields(instance_id: str, scopes: Scopes) -> dict[str, str]:
    """The fields that name the instance of a node in a heartbeat or a claim."""
    scope = dict(scopes).get(instance_id)
    return {"instance_id": instance_id} | ({"instance_scope": scope} if scope else {})


def read_scopes(nodes: Iterable[Mapping[str, object]]) -> Scopes:
    """The valid scopes among the `instance_fields` of these nodes."""
    return tuple(
        (instance_id, scope)
        for node in nodes
        if (instance_id := read_instance_id(node.get("instance_id")))
        and (scope := read_instance_id(node.get("instance_scope")))
    )


class InstanceState(Enum):
    """Whether a machine can be a node."""

    RUNNING = "running"
    """It runs, or is being started."""
    GOING = "going"
    """It is stopped, or on its way out. It may still run, or run again."""
    GONE = "gone"
    """The provider says that it will never run again. Not being listed is not that."""


@frozen
class Instance:
    """
    One machine.

    :param address: where it gossips; the host may be a name. None if it has none.
    :param instance_id: never that of another machine; None if the provider has no ids.
    :param is_self: whether the provider knows that it is this machine.
    :param is_ending: whether it is going, and will be gone without anybody's help.
    :param scope: where the provider has found it, such as an account and a region. By
        giving this machine a scope, an answer promises to have every watched instance
        that still exists in that scope.
    """

    address: Address | None = field(validator=optional(instance_of(Address)))
    instance_id: str | None = field(
        default=None, validator=optional(matches_re(INSTANCE_ID))
    )
    state: InstanceState = field(
        default=InstanceState.RUNNING, validator=instance_of(InstanceState)
    )
    is_self: bool = field(default=False, kw_only=True, validator=instance_of(bool))
    is_ending: bool = field(default=False, kw_only=True, validator=instance_of(bool))
    scope: str | None = field(
        default=None, kw_only=True, validator=optional(matches_re(INSTANCE_ID))
    )
