"""Instances as JSON: from a program, on disk, and for ``e2d discover``."""

from __future__ import annotations

from e2d.config.endpoints import read_peer
from e2d.model import Instance, InstanceState

__all__ = ["instance_document", "read_instance"]


def instance_document(instance: Instance) -> dict[str, object]:
    """What `read_instance` reads."""
    return {
        "address": None if instance.address is None else str(instance.address),
        "id": instance.instance_id,
        "state": instance.state.value,
        "self": instance.is_self,
    }


def read_instance(document: object, port: int) -> Instance:
    """
    Read an object that has an address, an id, or both.

    :param port: of an address without one.
    :raises ValueError: with a clause that follows the object in a message.
    """
    if not isinstance(document, dict) or document.keys() - {
        "address",
        "id",
        "state",
        "self",
    }:
        raise ValueError("is not an object with only address, id, state and self")
    address, name = document.get("address"), document.get("id")
    if not isinstance(address, str) and (address is not None or name is None):
        raise ValueError("needs an address as text, or an id")
    peer = None if address is None else read_peer(address, port)
    try:
        state = InstanceState(document.get("state", "running"))
    except ValueError:
        raise ValueError("has another state than running, going and gone") from None
    try:
        text = str(name) if type(name) is int else name
        return Instance(peer, text, state, is_self=document.get("self", False))
    except (TypeError, ValueError):
        raise ValueError(
            "needs an id of 1 to 64 ASCII characters without spaces, and true or"
            " false as self"
        ) from None
