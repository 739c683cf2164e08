"""The daemon as its features and its API see it: loop, status, and commands."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from zope.interface import Attribute, Interface

from e2d.cluster.etcd_keys import LastSnapshot
from e2d.cluster.restarts.orders import DefragPreview
from e2d.cluster.situation import Situation
from e2d.model import EtcdMember, Pause
from e2d.model.trust import Stage
from e2d.status.report import Decision, PlanReport, Report, RotationReport
from e2d.status.warnings import StatusWarning

if TYPE_CHECKING:
    from e2d.cluster.recovery.commands import RecoveryCommand, RecoveryPreview
    from e2d.cluster.recovery.withdrawing import GivenOrder, Withdrawal
    from e2d.status.timeline import Timeline


class ClusterChangeRefused(Exception):
    """
    An operator's request to change the cluster was refused. Nothing was changed.

    The message says why, and what to do, in one line.
    """


class ConfigurationRefused(Exception):
    """
    The changed configuration has errors, so it is not used.

    The message says where, and what to do, in one line.
    """


class SnapshotFailed(Exception):
    """No snapshot was taken. The message says why, in one line."""


class ILoop(Interface):
    """
    The daemon's control loop, as an interface for its features (`IFeature`): the
    components that run beside it. The loop is created before any feature.
    """

    def last_situation() -> Situation | None:
        """The cluster's state as the control loop last observed it; None at first."""

    async def next_situation() -> Situation:
        """
        Wake the control loop, and return the cluster state that it observes. Turns that
        carry out an action are skipped.
        """

    def wake() -> None:
        """Run a turn of the control loop now."""

    def follow(on_plan: Callable[[Situation, PlanReport], None]) -> None:
        """
        Register a function that the control loop calls with each situation and plan,
        before it acts. The function must not block.
        """


class Command(NamedTuple):
    """
    A command of the control socket.

    :param name: what the log calls it, as in "could not *pause*".
    :param run: gets the body of the request and who sent it, such as ``uid 0``, and
        returns the JSON object of the answer.
    """

    name: str
    run: Callable[[bytes, str], Awaitable[dict[str, Any]]]


class IFeature(Interface):
    """
    A part of the daemon that runs beside the control loop. Its methods never block and
    never fail.
    """

    services = Attribute("Its services, in the order in which they start.")

    def report(report: Report) -> Report:
        """
        Return the daemon's status report with this component's own fields filled in.
        """

    def warnings() -> Iterable[StatusWarning]:
        """The current warnings of this component of the daemon, for the operator."""

    def commands() -> Mapping[str, Command]:
        """Not used by e2d, which lists all commands in `e2d.tap.control`."""


class IDaemonView(Interface):
    """The status of the running daemon. Its methods never block and never fail."""

    def report() -> Report:
        """The daemon's whole status, as of the control loop's last turn."""

    def decisions() -> Sequence[Decision]:
        """The control loop's last decisions, oldest first, at most 100."""

    def timeline() -> Timeline | None:
        """
        The restorable backups in the snapshot store, as of its last listing.

        The store is listed in the background, and only while this method keeps being
        called.

        :return: None if there is no store.
        """

    def alive() -> bool:
        """
        Whether the control loop still iterates on time, successfully or not.

        The watchdog asks this. The answer doesn't depend on other nodes.
        """


class IDaemonControl(Interface):
    """An operator's commands to this node. ``by`` names the user, as in ``uid 0``."""

    async def pause(pause: Pause) -> None:
        """
        Keep e2d from changing anything until the pause ends. The pause is kept on disk.

        :raises DataDirectoryError: it could not be written, so it is not in force.
        """

    async def resume(by: str) -> Pause | None:
        """
        End an operator's pause, so that e2d may make changes again. Idempotent.

        :return: the pause that was in force; None if none was.
        :raises DataDirectoryError: it could not be ended on disk.
        """

    async def restart_etcd(by: str) -> Sequence[str]:
        """
        Stop etcd and start it again on its data. Returns when it has stopped.

        The configuration is read again for the new start. Failures so far are
        forgotten, so that the start follows at once.

        :return: the changed keys that need a restart of e2d itself.
        :raises ConfigurationRefused: etcd was not stopped.
        """


class IClusterControl(Interface):
    """
    An operator's requests to change the cluster, through any of its nodes.

    Each call records the request in etcd and returns. The coordinator carries it out as
    soon as that does not endanger the quorum. Repeating a request is harmless. ``by``
    says who made it, such as ``uid 0``.
    """

    async def remove_member(member: str, by: str) -> str:
        """
        Request that an etcd member be removed for good, whatever state it is in.

        Its node is not invited to join again. The target size stays, so another node
        may take its place.

        :param member: its name, its id in hexadecimal, or the name of its node.
        :return: what will happen, in one line.
        :raises ClusterChangeRefused: none or several members have this name, or etcd
            did not take the request.
        """

    async def replace_member(member: str, by: str) -> str:
        """
        Request that an etcd member be removed once another node is there to replace it.

        :param member: its name, its id in hexadecimal, or the name of its node.
        :param by: the operator who asks.
        :return: what will happen, or what the removal waits for, in one line.
        :raises ClusterChangeRefused: as for `remove_member`.
        """

    async def cancel_removal(member: str, by: str) -> str:
        """
        Withdraw the request to remove or replace an etcd member.

        :return: whether there was a request, in one line.
        :raises ClusterChangeRefused: as for `remove_member`, or it may be too late.
        """

    def members_to_remove(size: int, chosen: Sequence[str]) -> Sequence[EtcdMember]:
        """
        The members that would be removed if the cluster got this size.

        :param size: an odd number from 1 to 9.
        :param chosen: members to remove, as for `remove_member`. e2d adds the least
            useful of the others, if there must be more.
        :raises ClusterChangeRefused: the size is not possible now, or more members were
            chosen than would be removed.
        """

    async def scale(size: int, by: str, chosen: Sequence[str] = ()) -> str:
        """
        Change the target size.

        The members to remove are recorded with it: those that `members_to_remove`
        returns.

        :return: what will happen, in one line.
        :raises ClusterChangeRefused: as for `members_to_remove`, or etcd did not take
            the request.
        """


class IRotationControl(Interface):
    """Lets an operator replace the cluster's certificate authority in stages."""

    async def preview(goal: Stage) -> RotationReport:
        """
        Describe what moving the CA rotation to the stage ``goal`` would do, without
        doing it.

        :raises ClusterChangeRefused: it is not possible now.
        """

    async def order(goal: Stage, by: str) -> RotationReport:
        """
        Order all nodes to go to a stage of the CA rotation.

        Repeating it changes nothing, except that an abort after ``drop`` stops at
        ``trust``, from where the next abort goes on.

        :raises ClusterChangeRefused: it is not possible now.
        """


class IRestartControl(Interface):
    """
    Lets an operator request or cancel a rolling restart of the etcd members. The
    requests are kept in etcd.
    """

    async def order(by: str) -> tuple[int, bool]:
        """
        Request a rolling restart of all etcd members, unless one is under way.

        :return: the number that identifies the request, and whether it is a new one.
        :raises ClusterChangeRefused: it is not possible now, or etcd did not take it.
        """

    async def cancel(by: str, order: int | None = None) -> bool:
        """
        Cancel a rolling restart, so that no more members are restarted. Idempotent.

        :param order: the number of the only order to cancel; None for any.
        :return: whether such a restart was under way.
        :raises ClusterChangeRefused: etcd did not take the request.
        """


class IDefragControl(IRestartControl):
    """
    Lets an operator request, preview or cancel the defragmentation of all etcd members,
    one at a time.
    """

    async def preview() -> DefragPreview:
        """
        Describe what a defragmentation of all members would do now. Changes nothing.

        :raises ClusterChangeRefused: a defragmentation cannot be requested now.
        """


class ISnapshotControl(Interface):
    """Takes snapshots when an operator asks for them."""

    async def save_changes(*, prune: bool = True) -> tuple[LastSnapshot, bool]:
        """
        Take a snapshot of this node's etcd, unless nothing changed since the newest
        one.

        :param prune: whether a new snapshot starts the removal of older ones.
        :return: the newest snapshot in the store, and whether it was taken now.
        :raises SnapshotFailed: there is no snapshot with all changes.
        """

    def record_last() -> None:
        """Try again to record this node's last snapshot in etcd, if that had failed."""


class IRecoveryControl(Interface):
    """An operator's commands to recover the etcd cluster. They need no quorum."""

    async def preview(command: RecoveryCommand) -> RecoveryPreview:
        """
        Describe what an operator's command to recover the cluster would do now. Changes
        nothing.

        :raises ClusterChangeRefused: the command is not possible now.
        """

    async def order(
        command: RecoveryCommand, premise: str | None = None
    ) -> RecoveryPreview:
        """
        Accept an operator's command to recover the cluster, which the control loop then
        carries out.

        The command is on disk when this returns.

        :param premise: the ``premise`` field of the preview which the operator
            confirmed; None for any.
        :raises ClusterChangeRefused: the command is not possible, or has another
            premise now.
        :raises DataDirectoryError: it could not be written.
        """

    async def withdraw(given: GivenOrder) -> Withdrawal:
        """
        Withdraw an order given through this node, unless it is too late. Idempotent.

        :return: whether it was withdrawn, or why not.
        :raises ClusterChangeRefused: the control loop kept changing this node's
            recovery record.
        :raises DataDirectoryError: the withdrawal could not be written to disk.
        """
