"""
The status messages that say what a backup agent does, or why it cannot work. Pure.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from e2d.advice import Advice
from e2d.advice.failure import Cause, Failure
from e2d.advice.recovery import restore_command
from e2d.agent.address import own_addresses
from e2d.cluster.backups.cautious import encryption_wait
from e2d.cluster.backups.change_log import snapshot_interval
from e2d.cluster.backups.snapshots import gives_way
from e2d.cluster.describing import plan_of
from e2d.cluster.recovery.two_clusters import other_generation
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Plan, Wait
from e2d.etcd.client.connection import NoCredentials
from e2d.etcd.client.errors import HandshakeRefused
from e2d.interfaces import EtcdDenied, EtcdError, EtcdUnavailable
from e2d.model import EtcdMember, EtcdRole, EtcdStatus, StoreAnswer
from e2d.model.codes import Code
from e2d.rpc.errors import KEY_CAUSE, KEY_REMEDY, is_from_etcd, tls_error_in

_NEW_FOLDER = "set snapshot.file to a new, empty folder, and restart its agents"


def plan_for(situation: Situation, obstacle: Wait | Halt | None, poll: float) -> Plan:
    """
    Describe what a backup agent is doing or waiting for. The result is only shown in
    the status; it contains no action.

    :param obstacle: why the agent cannot work, if it cannot.
    :param poll: seconds until the agent checks again.
    """
    if (step := obstacle or _two_clusters(situation)) is not None:
        return plan_of(step, poll)
    agents = situation.observation.agents
    reason = "this agent writes the backups"
    if encryption_wait(situation):
        reason = "this agent writes no backups, since it would not encrypt them"
    elif agents is not None and agents.writer is not None:
        reason = f"{agents.writer.name} writes the backups, and this agent stands by"
    elif gives_way(situation, snapshot_interval(situation)):
        reason = "another agent has more cautious settings, and this agent stands by"
    return Plan(steps=(), reason=reason, look_again=poll)


def no_answer(
    error: EtcdError, status: EtcdStatus | None, login: str = "etcd.auth"
) -> Wait:
    """
    Return the status of a backup agent that waits after a failed query to etcd, with
    the reason and a remedy.

    :param status: what the member answered before that error, if anything.
    :param login: the file or the key that has the agent's password.
    """
    reason = str(error)
    remedy = "check that etcd runs, and check clientAddr, caCert and certs.client"
    if (failure := _failure(error, status, login)) and failure.remedy:
        reason, remedy = str(failure), failure.remedy
    elif isinstance(error, EtcdDenied):
        remedy = "set etcd.auth to a user with the role root"
    elif isinstance(error, HandshakeRefused):
        reason = f"cannot use etcd at {error.endpoint}: {KEY_CAUSE}"
        remedy = f"{KEY_REMEDY}, and set caCert to its CA"
    elif status is not None and status.leader is None:
        reason = "this agent's etcd member has no leader"
        remedy = (
            "start the other members or, if they are running, check this member's"
            " network link to them"
        )
    elif status is not None:
        remedy = "check the health and the alarms of etcd"
    return Wait(code=Code.AGENT_WAITS, reason=reason, remedy=remedy)


def _failure(error: EtcdError, status: EtcdStatus | None, login: str) -> Failure | None:
    """The failure behind an error, if that is about a login or the connection."""
    if isinstance(error.__cause__, NoCredentials):
        error = error.__cause__
    if isinstance(error, EtcdDenied):
        failure = Failure.of(error.message, "log in to", "etcd", login)
        return failure if failure.cause is Cause.WRONG_PASSWORD else None
    if isinstance(error, NoCredentials):
        if path := getattr(error.__cause__, "filename", None):
            return Failure.of(error, "read", path, "etcd.auth, caCert or certs.client")
        return None
    if not isinstance(error, EtcdUnavailable):
        return None
    if status is not None or is_from_etcd(error.reason):  # so the network works
        return None
    failure = Failure.of(error.reason, "reach etcd at", error.endpoint, "clientAddr")
    failure = evolve(failure, error=tls_error_in(failure.error) or failure.error)
    is_untrusted = failure.cause is Cause.NOT_TRUSTED
    return evolve(failure, setting="caCert") if is_untrusted else failure


def unread_store(store: StoreAnswer | None) -> Wait:
    """
    Return the status of a backup agent that waits until it can read the snapshot store.
    """
    if store is None or store.is_partial:
        return Wait(
            code=Code.CHECKING_STORE,
            reason="the snapshot store has not answered yet",
            remedy="if this lasts, check the network or the mount of snapshot.file",
        )
    problem = store.error or store.finding
    return Wait(
        code=Code.AGENT_WAITS,
        reason="cannot read the snapshot store: " + problem.text,
        remedy=problem.remedy
        or "check snapshot.file, its credentials and the keys for backups",
    )


def several_members(
    endpoint: str, targets: Sequence[str], members: Sequence[EtcdMember]
) -> Halt:
    """
    Return the status that halts a backup agent whose client address leads to more than
    one etcd member.

    See `e2d.agent.address`.
    """
    choices: list[str] = []
    for member in members:
        own = own_addresses(member, members)
        if member.role is EtcdRole.VOTER:  # a learner refuses most calls
            choices += [address for address in own if address != endpoint][:1]
    listed = f" ({', '.join(sorted(choices))})" if choices else ""
    return Halt(
        code=Code.SEVERAL_MEMBERS,
        reason=f"{endpoint} leads to several members ({', '.join(targets)}), so a"
        " snapshot could come from one that is behind",
        remedy=f"set clientAddr to the address of one member{listed}, and restart the"
        " agent",
    )


def several_etcds(endpoint: str, hosts: Sequence[str]) -> Halt:
    """
    Return the status that halts a backup agent whose client address leads to another
    etcd too.

    See `e2d.agent.shared_address`.
    """
    return Halt(
        code=Code.SEVERAL_MEMBERS,
        reason=f"{endpoint} leads to several etcds (at {', '.join(hosts)}), so backups"
        " could have the data of the wrong one",
        remedy="set clientAddr to a name that only one member has, such as that of its"
        " container, and restart the agent",
    )


def other_cluster(endpoint: str) -> Halt:
    """
    Return the status that halts a backup agent whose etcd is not the cluster that has
    its backups in the store.

    See `e2d.agent.identity`.
    """
    return Halt(
        code=Code.OTHER_CLUSTER,
        reason=f"etcd at {endpoint} is not the cluster whose backups are in the"
        " snapshot store: it was wiped or replaced, or clientAddr leads to another"
        " etcd. Nothing is written or pruned there",
        remedy=Advice(
            "to get the old data back, run the commands that ",
            restore_command(),
            f" prints. To keep the new cluster, {_NEW_FOLDER}",
        ),
    )


def _two_clusters(situation: Situation) -> Halt | None:
    if (other := other_generation(situation)) is None:
        return None
    return Halt(
        code=Code.TWO_IN_STORE,
        reason="two clusters use the snapshot store, so no snapshots are pruned: the"
        f" other one is {other}",
        remedy="after a restore, wait: this ends some minutes after the old etcd's last"
        f" write. If both run: for each cluster that you keep, {_NEW_FOLDER}",
    )
