"""Describes the machines that discovery finds."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from enum import Enum

from attrs import field, frozen
from attrs.validators import instance_of, matches_re, optional

from e2d.model.identities import Address

INSTANCE_ID = r"[!-~]{1,64}"
"""The pattern of a valid cloud instance id, which is gossiped, stored and printed."""


def read_instance_id(value: object) -> str | None:
    """Validate an instance id from another node or a store; None if it is invalid."""
    valid = isinstance(value, str) and re.fullmatch(INSTANCE_ID, value)
    return str(value) if valid else None


Scopes = tuple[tuple[str, str], ...]
"""Pairs of a cloud instance id and its scope, such as an account and a region."""


def instance_fields(instance_id: str, scopes: Scopes) -> dict[str, str]:
    """The JSON fields that identify a node's cloud instance in the snapshot store."""
    scope = dict(scopes).get(instance_id)
    return {"instance_id": instance_id} | ({"instance_scope": scope} if scope else {})


def read_scopes(nodes: Iterable[Mapping[str, object]]) -> Scopes:
    """
    Read each node's instance id and scope (such as its account and region) from its
    `instance_fields`, skipping invalid ones.
    """
    return tuple(
        (instance_id, scope)
        for node in nodes
        if (instance_id := read_instance_id(node.get("instance_id")))
        and (scope := read_instance_id(node.get("instance_scope")))
    )


class InstanceState(Enum):
    """The lifecycle state of a machine, according to its cloud provider."""

    RUNNING = "running"
    """The machine runs, or is being started."""
    GOING = "going"
    """The machine is stopped or shutting down. It may still run, or run again."""
    GONE = "gone"
    """
    The provider says that the machine will never run again.

    A machine that is merely not listed does not count as gone.
    """


@frozen
class Instance:
    """
    A machine that discovery has found.

    :param address: where it gossips; the host may be a name. None if it has none.
    :param instance_id: never that of another machine; None if the provider has no ids.
    :param is_self: whether the provider knows that it is this machine.
    :param is_ending: whether the machine is being terminated, and will be gone without
        intervention.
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
