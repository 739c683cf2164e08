"""A control socket that a command tries."""

from __future__ import annotations

from attrs import field, frozen


@frozen(kw_only=True)
class SocketCandidate:
    """
    A path at which the daemon may listen.

    :param private_directory: a directory that must belong to ``owner`` alone.
    :param data_dir: the data directory that the daemon must have; None for any.
    :param linked: whether the path comes from a link that some daemon of this user
        made. See Note [Links to control sockets] in `e2d.api.control_socket`.
    :param asked_for: the absolute path that was given with ``-c`` or ``--socket``; None
        if neither was. It only changes what is said if no daemon answers.
    """

    path: str
    private_directory: str | None = None
    owner: int = 0
    data_dir: str | None = None
    linked: bool = False
    asked_for: str | None = field(default=None, eq=False)
