"""
Keeps one node's outdated password from returning with a restore. Pure.

A restore makes the restoring node's passwords valid. That is the way back if they are
lost, and locks the other nodes out if those still log in.
"""

from __future__ import annotations

from e2d.advice import Advice, Command, on_nodes
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.situation import Situation


def node_that_logs_in(situation: Situation) -> str | None:
    """Another node of this cluster whose etcd has quorum and accepts its requests."""
    view = situation.recovery
    able = {
        peer.name
        for peer in situation.peers
        if peer.state and not peer.state.cannot_act
    }
    names = (
        node.name
        for node in view.others
        if node.has_quorum and node.name in able
        if view.local.holds in (None, node.holds)
    )
    return min(names, default=None)


def unchecked_passwords(situation: Situation) -> RequestRefusal | None:
    """Refuse a restore here if only another node can check its passwords."""
    if situation.observation.auth is None or situation.observation.quorum:
        return None
    if (other := node_that_logs_in(situation)) is None:
        return None
    return RequestRefusal(
        "a restore sets the passwords of this node's files, which cannot be checked"
        f" while etcd does not serve here; run the command on {other}"
    )


def outdated_password(user: str, source: str, other: str) -> str:
    """
    The reason to refuse a restore on a node whose password etcd rejects.

    :param source: the file or the key that has the password.
    :param other: a node that still logs in.
    """
    return Advice(
        f"etcd rejects the password of {user} in {source}, while {other} still logs"
        " in, and a restore must not rely on an outdated password. Put the present"
        " password there. If nobody knows it, set a new one with ",
        Command("e2d etcdctl user passwd", user, where=on_nodes([other])),
        f" on {other}",
    )
