"""The interface of the etcd process."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from zope.interface import Interface

from e2d.model import ChildState, EtcdStart, EtcdVersion
from e2d.model.etcd import MinorVersion


class IEtcdServer(Interface):
    """
    Starts, adopts, watches and stops the one etcd process of this node.

    It never starts etcd by itself. It reports its state, calls listeners after each
    change, and computes when another start is worth trying.
    """

    def state() -> ChildState:
        """The present state of the local etcd process."""

    def version() -> EtcdVersion | None:
        """The version of the etcd binary, None until the binary was asked."""

    def max_learners() -> int:
        """How many learners the running etcd accepts, or a newly started one would."""

    def quota_bytes() -> int:
        """The configured database quota, which applies except in a quarantine."""

    def warnings() -> Sequence[str]:
        """Warnings for the operator about etcd's binary or process, one line each."""

    def failures() -> Sequence[str]:
        """The failures of etcd's process, one line each. They are not `warnings`."""

    def standing_warnings() -> Sequence[str]:
        """
        Lasting warnings about etcd's settings and the known bugs of its version. They
        are not part of `warnings`.
        """

    def subscribe(listener: Callable[[], None]) -> None:
        """Call ``listener`` whenever the etcd process changes its `state`."""

    async def adopt() -> bool:
        """
        Find an etcd that an earlier e2d left running on this data directory.

        :return: True if there is one and it is ours: `state` is `Starting` or
            `Serving`. If a process that is not ours uses the data, `state` is
            `ChildFailed` with the problem DATA_LOCKED.
        """

    async def start(start: EtcdStart) -> None:
        """
        Start etcd. Return when the process runs or has failed; `state` says which.

        Call this only if `state` is `Absent` or `ChildFailed`.
        """

    async def restart_problem(*, upgrade: bool = False) -> str | None:
        """
        Why etcd would fail to start after a restart, and what to do; None if no problem
        is known.

        :param upgrade: check the start that would follow `allow_upgrade`.
        """

    def wanted_line() -> MinorVersion | None:
        """
        The minor version of etcd that the setting ``etcd.version`` asks for; None if it
        is unset or has no effect.
        """

    def allow_upgrade() -> None:
        """
        Let etcd's next start move one minor version towards the configured
        ``etcd.version``, at an operator's request.
        """

    async def stop() -> None:
        """
        Stop etcd with SIGTERM, and SIGKILL after a timeout; return when the process is
        gone.

        Allowed in any state; `state` is `Absent` afterwards. Idempotent.
        """

    def reset_failures() -> None:
        """Reset the count of etcd's failures, and allow another start at once."""
