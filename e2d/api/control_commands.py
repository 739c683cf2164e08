"""
The commands of the control socket, by path. Each component of the daemon offers one
group of them.

A command gets the body of the request and who sent it, and returns the answer.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from functools import partial

from attrs import asdict

from e2d.api.documents import preview_document
from e2d.api.request_parsing import (
    BadRequest,
    parse_caller,
    parse_empty,
    parse_given_order,
    parse_key,
    parse_key_name,
    parse_member,
    parse_pause,
    parse_recovery,
    parse_restart_order,
    parse_size,
    parse_snapshot,
    parse_stage,
    parse_wait,
)
from e2d.cluster.restarts.record import Task
from e2d.interfaces import (
    ClusterChangeRefused,
    Command,
    IClusterControl,
    IDaemonControl,
    IDefragControl,
    IRecoveryControl,
    IRestartControl,
    IRingKeys,
    IRotationControl,
    ISnapshotControl,
    KeyChangeRefused,
)
from e2d.model import EtcdVersion, KeySurvey, NodeKeys, format_id
from e2d.model.summary import Paused
from e2d.status.document import BackupGoal, Snapshot, WaitAnswer
from e2d.status.json_form import Document, to_json


def node_commands(
    node: IDaemonControl, wall_clock: Callable[[], datetime]
) -> dict[str, Command]:
    """The control commands that pause and resume e2d, and restart its etcd."""

    async def pause(body: bytes, by: str) -> Document:
        wanted = parse_pause(body, now_at=wall_clock(), by=by)
        await node.pause(wanted)
        return {"pause": to_json(Paused.of(wanted))}

    async def resume(body: bytes, by: str) -> Document:
        parse_empty(body)
        ended = await node.resume(by)
        return {"pause": None, "ended": to_json(Paused.of(ended)) if ended else None}

    async def restart(body: bytes, by: str) -> Document:
        parse_empty(body)
        return {"stopped": True, "not_applied": list(await node.restart_etcd(by))}

    return {
        "/pause": Command("pause", pause),
        "/resume": Command("resume", resume),
        "/restart": Command("restart etcd", restart),
    }


def restart_preview_commands(
    versions: Callable[[], Awaitable[Sequence[EtcdVersion | None]]],
) -> dict[str, Command]:
    """
    The control command that previews a restart of etcd.

    :param versions: returns etcd's version before and after it; None if not known.
    """

    async def preview(body: bytes, _by: str) -> Document:
        parse_empty(body)
        before, after = (version and str(version) for version in await versions())
        return {"from": before, "to": after}

    return {"/restart/preview": Command("preview a restart of etcd", preview)}


def reexec_commands(
    request: Callable[[], Awaitable[Sequence[str]]],
) -> dict[str, Command]:
    """
    The control command that makes the daemon re-execute itself.

    :param request: requests the re-execution; returns the jobs that must end first.
    """

    async def reexec(body: bytes, _by: str) -> Document:
        parse_empty(body)
        return {"after_jobs": list(await request())}

    return {"/reexec": Command("re-execute e2d", reexec)}


def key_commands(keys: IRingKeys | None) -> dict[str, Command]:
    """
    The control commands that list and change the gossip keys of all nodes.

    Their responses contain the names of keys, but never a key.

    :param keys: None if this node takes part in no gossip ring.
    """

    async def survey(body: bytes, _by: str) -> Document:
        parse_empty(body)
        return _survey_document(await _require_keys(keys).survey())

    async def add(body: bytes, by: str) -> Document:
        key = parse_key(body)
        return {"added": await _require_keys(keys).add(key, by)}

    async def use(body: bytes, by: str) -> Document:
        name = parse_key_name(body)
        await _require_keys(keys).use(name, by)
        return {"used": name}

    async def remove(body: bytes, by: str) -> Document:
        name = parse_key_name(body)
        await _require_keys(keys).remove(name, by)
        return {"removed": name}

    async def rotate(body: bytes, by: str) -> Document:
        key = parse_key(body)
        return {"used": await _require_keys(keys).rotate(key, by)}

    async def abort(body: bytes, by: str) -> Document:
        parse_empty(body)
        return {"used": await _require_keys(keys).abort(by)}

    return {
        "/gossip/keys": Command("list the gossip keys", survey),
        "/gossip/keys/add": Command("add a gossip key", add),
        "/gossip/keys/use": Command("use a gossip key", use),
        "/gossip/keys/remove": Command("remove a gossip key", remove),
        "/gossip/keys/rotate": Command("rotate the gossip key", rotate),
        "/gossip/keys/abort": Command("abort a change of gossip keys", abort),
    }


def _require_keys(keys: IRingKeys | None) -> IRingKeys:
    if keys is None:
        raise KeyChangeRefused("this node is in no gossip ring, so it has no keys")
    return keys


def _survey_document(survey: KeySurvey) -> Document:
    return {
        "nodes": {
            str(node): None if keys is None else _node_keys_document(keys)
            for node, keys in sorted(survey.answers.items())
        }
    }


def _node_keys_document(keys: NodeKeys) -> Document:
    change = keys.change
    return {
        "primary": keys.primary,
        "accepted": list(keys.names),
        "changing": None if change is None else {"new": change.new, "old": change.old},
        "retiring": {name: at.isoformat() for name, at in keys.retiring},
    }


def member_commands(cluster: IClusterControl) -> dict[str, Command]:
    """
    The control commands that remove or replace etcd members, and scale the cluster.

    The ``message`` in a response says what will happen.
    """

    async def remove(body: bytes, by: str) -> Document:
        member = parse_member(body)
        return {"member": member, "message": await cluster.remove_member(member, by)}

    async def replace(body: bytes, by: str) -> Document:
        member = parse_member(body)
        return {"member": member, "message": await cluster.replace_member(member, by)}

    async def cancel(body: bytes, by: str) -> Document:
        member = parse_member(body)
        return {"member": member, "message": await cluster.cancel_removal(member, by)}

    async def scale(body: bytes, by: str) -> Document:
        size, chosen = parse_size(body)
        return {"size": size, "message": await cluster.scale(size, by, chosen)}

    async def preview(body: bytes, _by: str) -> Document:
        size, chosen = parse_size(body)
        leaving = [
            {"member_id": format_id(member.member_id), "name": member.name}
            for member in cluster.members_to_remove(size, chosen)
        ]
        return {"size": size, "leaving": leaving}

    return {
        "/member/remove": Command("remove a member", remove),
        "/member/replace": Command("replace a member", replace),
        "/member/cancel": Command("withdraw the removal of a member", cancel),
        "/scale": Command("scale the cluster", scale),
        "/scale/leaving": Command("preview a change of the cluster's size", preview),
    }


def snapshot_commands(
    snapshots: ISnapshotControl | None, is_outvoted: Callable[[], bool] = lambda: False
) -> dict[str, Command]:
    """
    The control command that takes a snapshot.

    :param snapshots: None if no store is configured.
    :param is_outvoted: whether most members have another store.
    """

    async def save(body: bytes, _by: str) -> Document:
        prune = parse_snapshot(body)
        if snapshots is None:
            return {"taken": False, "newest": None}
        if is_outvoted():
            raise ClusterChangeRefused(
                "this node's store is not known to be the cluster's: most members have"
                " another one, or another S3 endpoint. Run the command on one of them"
            )
        newest, taken = await snapshots.save_changes(prune=prune)
        return {"taken": taken, "newest": to_json(Snapshot.of(newest))}

    return {"/snapshot": Command("take a snapshot", save)}


def wait_commands(
    checks: Mapping[str, Callable[[], Awaitable[str | None]]],
) -> dict[str, Command]:
    """
    The control commands with which ``e2d wait`` polls for a condition.

    :param checks: a check for each condition, by name. A check returns the reason why
        its condition does not hold, or None.
    """

    async def run(condition: str, body: bytes, _by: str) -> Document:
        parse_wait(body)
        return dict(to_json(WaitAnswer(await checks[condition]())))

    return {f"/wait/{name}": Command("wait", partial(run, name)) for name in checks}


def reservation_commands(
    reserve: Callable[[int], Awaitable[str | None]],
    withdraw: Callable[[int], Awaitable[None]],
) -> dict[str, Command]:
    """The control commands of ``e2d wait --reserve``."""

    async def take(body: bytes, _by: str) -> Document:
        reason = await reserve(parse_caller(body))
        return dict(to_json(WaitAnswer(reason)))

    async def give_back(body: bytes, _by: str) -> Document:
        await withdraw(parse_caller(body))
        return {}

    return {
        "/wait/reserve": Command("reserve the turn to stop", take),
        "/wait/withdraw": Command("give back the turn to stop", give_back),
    }


def backup_wait_commands(
    check: Callable[[BackupGoal | None, float], Awaitable[WaitAnswer]] | None,
) -> dict[str, Command]:
    """
    The control command with which ``e2d wait`` polls for a backup.

    :param check: None if no store is configured.
    """

    async def run(body: bytes, _by: str) -> Document:
        if check is None:
            raise BadRequest("this node makes no backups: set snapshot.file")
        return dict(to_json(await check(*parse_wait(body))))

    return {"/wait/backed-up": Command("wait for a backup", run)}


def waiting_commands(reason: Callable[[], str]) -> dict[str, Command]:
    """The control commands that keep ``e2d wait`` waiting for a node's address."""

    async def not_yet(*_caller: int) -> str:
        return reason()

    async def not_backed_up(goal: BackupGoal | None, _waited: float) -> WaitAnswer:
        return WaitAnswer(reason(), goal)

    async def withdraw(_caller: int) -> None:
        """Nothing was reserved."""

    return {
        **wait_commands(dict.fromkeys(("serving", "joined", "safe-to-stop"), not_yet)),
        **backup_wait_commands(not_backed_up),
        **reservation_commands(not_yet, withdraw),
    }


async def refuse_as_agent(_body: bytes, _by: str) -> Document:
    """Refuse a command that a backup agent cannot run, as it does not control etcd."""
    raise ClusterChangeRefused("this is a backup agent: it does not control etcd")


def recovery_commands(recovery: IRecoveryControl) -> dict[str, Command]:
    """The control commands that request, preview or withdraw a cluster recovery."""

    async def order(body: bytes, by: str) -> Document:
        return preview_document(await recovery.order(*parse_recovery(body, by)))

    async def preview(body: bytes, by: str) -> Document:
        command, _ = parse_recovery(body, by)
        return preview_document(await recovery.preview(command))

    async def withdraw(body: bytes, _by: str) -> Document:
        return {"outcome": (await recovery.withdraw(parse_given_order(body))).value}

    return {
        "/recover": Command("recover the cluster", order),
        "/recover/preview": Command("preview a recovery", preview),
        "/recover/withdraw": Command("withdraw an order for a recovery", withdraw),
    }


def restart_commands(restarts: IRestartControl) -> dict[str, Command]:
    """
    The control commands that request or cancel a rolling restart.

    Its progress is shown in the status.
    """
    order = Command("restart all members", partial(_order, restarts))
    return {"/restart/rolling": order, **_cancel_and_withdraw(restarts, Task.RESTART)}


def defrag_commands(defrags: IDefragControl) -> dict[str, Command]:
    """
    The control commands that request, preview or cancel defragmenting all members.

    The progress is shown in the status.
    """

    async def preview(body: bytes, _by: str) -> Document:
        parse_empty(body)
        return asdict(await defrags.preview())

    return {
        "/defrag": Command("defragment all members", partial(_order, defrags)),
        "/defrag/preview": Command("preview a defragmentation", preview),
        **_cancel_and_withdraw(defrags, Task.DEFRAG),
    }


async def _order(orders: IRestartControl, body: bytes, by: str) -> Document:
    parse_empty(body)
    number, new = await orders.order(by)
    return {"order": number, "new": new}


def _cancel_and_withdraw(orders: IRestartControl, task: Task) -> dict[str, Command]:
    async def cancel(body: bytes, by: str) -> Document:
        parse_empty(body)
        return {"cancelled": await orders.cancel(by)}

    async def withdraw(body: bytes, by: str) -> Document:
        return {"cancelled": await orders.cancel(by, parse_restart_order(body))}

    return {
        f"/{task.value}/cancel": Command(f"cancel a {task.noun}", cancel),
        f"/{task.value}/withdraw": Command(
            f"withdraw an order for a {task.noun}", withdraw
        ),
    }


def rotation_commands(rotation: IRotationControl | None) -> dict[str, Command]:
    """
    The control commands that request or preview a step of a CA rotation.

    Its progress is shown in the status.

    :param rotation: None without TLS.
    """

    def rotator() -> IRotationControl:
        if rotation is None:
            raise ClusterChangeRefused("this node has no caCert, so no CA to rotate")
        return rotation

    async def order(body: bytes, by: str) -> Document:
        return asdict(await rotator().order(parse_stage(body), by))

    async def preview(body: bytes, _by: str) -> Document:
        return asdict(await rotator().preview(parse_stage(body)))

    return {
        "/certs/rotate": Command("rotate the CA", order),
        "/certs/rotate/preview": Command("preview a rotation of the CA", preview),
    }
