"""
The rules for ``etcd.auth``.

See "Authentication comes before clients" in docs/internals/safety.rst.
"""

from __future__ import annotations

from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.situation import Situation
from e2d.cluster.steps import EnableAuth, Obstacle, Wait
from e2d.model.codes import Code

CORRECT_FILE = "correct the password file; e2d reads it again by itself"
_WITHOUT_LOGIN = frozenset(
    {Code.STARTING, Code.NOT_ANSWERING, Code.APART, Code.NOT_ENOUGH}
)
"""The codes that a healthy etcd gets if e2d cannot ask it anything."""


def explain_no_password(step: Obstacle, situation: Situation) -> Obstacle:
    """Name an unreadable password file in place of its symptom."""
    observation = situation.observation
    error = observation.password_error
    if not (step and error) or observation.status or step.code not in _WITHOUT_LOGIN:
        return step
    return Wait(
        code=Code.DENIED,
        reason=f"e2d cannot log in to etcd: {error}",
        remedy=CORRECT_FILE,
    )


def auth_blocked(situation: Situation) -> Wait | None:
    """Report why authentication cannot be enabled, such as a missing password."""
    auth = situation.observation.auth
    if auth is None or auth.problem is None:
        return None
    effect = (
        "etcd stays closed to clients"
        if is_quarantined(situation)
        else "etcd accepts clients without a login, and this node replaces no members"
    )
    return Wait(
        code=Code.DENIED,
        reason=f"cannot enable authentication, so {effect}: {auth.problem}",
        remedy=CORRECT_FILE,
    )


def enable_auth(situation: Situation) -> EnableAuth | Wait | None:
    """Enable authentication, before members are added or a restore lets clients in."""
    auth = situation.observation.auth
    if auth is None or auth.is_on:
        return None
    if auth.is_on is not None:
        return EnableAuth()
    if not is_quarantined(situation):
        return None
    return Wait(
        code=Code.DENIED,
        reason="etcd stays closed to clients, because e2d cannot read from its database"
        " whether authentication is on",
        remedy="check the disk, and the permissions of member/snap/db",
    )
