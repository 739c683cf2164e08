"""The first line of ``e2d status``, which ``systemctl status`` shows too."""

from __future__ import annotations

from typing import Any

__all__ = ["CHILD_WORDS", "headline"]

Document = dict[str, Any]

CHILD_WORDS = {
    "absent": "not running",
    "starting": "starting",
    "serving": "serving",
    "not-answering": "running but not answering",
    "stopping": "stopping",
    "failed": "not running",
}


def headline(status: Document) -> str:
    """
    Say whether etcd serves clients and, if not, why.

    :param status: the answer of ``/status``.
    :raises KeyError: it has another form. TypeError means the same.
    """
    if status["loop"]["problem"] is not None:
        return f"NOT KNOWN: {status['loop']['problem']}"
    if not status["ready"]:
        return _not_serving(status)
    if status["plan"]["code"] is not None:
        return _serving_but(status["plan"])
    return _serving(status)


def _serving(status: Document) -> str:
    cluster = status["cluster"]
    members, member = cluster["members"], cluster["member"]
    name = status["node"]["name"] or "without a name"
    words = f"member {name}"
    if members is not None:
        number = len(members)
        words = f"single {words}" if number == 1 else f"{words} of {number}"
    if member is None:
        return f"serving: {words}"
    parts: list[str] = [f"{words} ({member['member_id']})"]
    parts.append("leader" if _is_leader(member) else _follower_text(member))
    parts.append(f"revision {member['revision']}")
    return "serving: " + ", ".join(parts)


def _is_leader(member: Document) -> bool:
    return bool(member["leader"] == member["member_id"])


def _follower_text(member: Document) -> str:
    if member["leader"] is None:
        return "no leader"
    role = "learner" if member["role"] == "learner" else "follower"
    return f"{role} of {member['leader']}"


def _serving_but(plan: Document) -> str:
    halted = " halted" if plan["kind"] == "halt" else ""
    return f"serving, but{halted} ({plan['code']}): {plan['reason']}"


def _not_serving(status: Document) -> str:
    etcd, plan = status["etcd"], status["plan"]
    state = CHILD_WORDS.get(etcd["state"], etcd["state"])
    if plan["code"] is None:
        return f"NOT serving: {etcd['problem'] or f'etcd is {state}'}"
    halted = ", halted" if plan["kind"] == "halt" else ""
    return f"NOT serving{halted} ({plan['code']}): {plan['reason']}"
