"""
The control socket in the file system, and the links by which commands find it.

The socket's path may be hidden or removed while the daemon runs: somebody mounts a
volume over it, or cleans ``/tmp``. Then the daemon listens again. There may also be the
socket of another daemon, which `ControlSocket` leaves alone.

Note [Links to control sockets]
-------------------------------
A command that knows no configuration still has to find the daemon. So each daemon keeps
a symbolic link to its socket in a private directory of its user, where that user's
commands look. A link is only a hint, since a killed daemon leaves its link behind. The
daemon's answer says which one it is.
"""

from __future__ import annotations

import errno
import os
import socket
import stat
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IListeningPort
from twisted.internet.protocol import ServerFactory
from twisted.internet.tcp import Port as StreamPort
from twisted.internet.unix import Port
from twisted.python.failure import Failure

from e2d.advice.problem import Problem
from e2d.api.listen_addresses import CannotListen, SocketLocation, check_owner
from e2d.api.retrying_port import listen_error_text
from e2d.interfaces import IDaemonReactor
from e2d.support.services import InterruptibleService

BACKLOG = 50
"""How many connections to the control socket may wait to be accepted."""


class SocketPort(Port):
    """
    A listening UNIX socket with mode 0600 that can tell whether its file was removed or
    replaced.

    :param path: where it listens.
    """

    def __init__(
        self, path: str, factory: ServerFactory, reactor: IDaemonReactor
    ) -> None:
        super().__init__(
            os.fsencode(path), factory, backlog=BACKLOG, mode=0o600, reactor=reactor
        )
        self._path = path
        self._bound_inode: tuple[int, int] | None = None

    @property
    def reachable(self) -> bool:
        """Whether the UNIX socket's path still leads to this listening port."""
        # The kernel does not reuse the inode's number while the socket is bound.
        return (
            self._bound_inode is not None and _inode_of(self._path) == self._bound_inode
        )

    def startListening(self) -> None:
        """Listen, and remember the inode of the socket."""
        super().startListening()
        self._bound_inode = _inode_of(self._path)

    def connectionLost(self, reason: Failure) -> None:
        """Close the UNIX socket, and remove its file unless that has been replaced."""
        if self.reachable:
            with suppress(OSError):
                os.unlink(self._path)
        # Skip the method of Twisted's UNIX port: it unlinks whatever is at the path. If
        # nothing is there, it fails and leaves the port open.
        StreamPort.connectionLost(self, reason)


@define(eq=False, repr=False)
class ControlSocket:
    """
    Opens the daemon's control socket, and reopens it if its path is lost.

    :param factory: serves the connections.
    """

    _reactor: IDaemonReactor
    _location: SocketLocation
    _factory: ServerFactory
    _was_open: bool = field(default=False, init=False)

    def listen(self) -> IListeningPort:
        """
        Create the control socket and listen on it.

        :raises CannotListen: the socket cannot be opened now.
        """
        location = self._location
        # Nobody else may connect between bind and chmod. The mask is not 0177, because
        # another thread may make a directory at the same time.
        old_umask = os.umask(0o077)
        try:
            # The data directory may have been replaced by an empty mount point since
            # the socket was first open. Do not create a directory there.
            if location.shared or not self._was_open:
                make_socket_directory(location, os.geteuid())
            remove_stale_socket(location.path)
            port = SocketPort(location.path, self._factory, self._reactor)
            port.startListening()
        except CannotListenError as error:
            raise _cannot_listen(location.path, listen_error_text(error)) from error
        finally:
            os.umask(old_umask)
        self._was_open = True
        return port

    def is_lost(self, port: IListeningPort) -> bool:
        """
        Whether the control socket's path no longer leads to this listening port.

        :param port: a port that `listen` returned.
        """
        assert isinstance(port, SocketPort)
        return not port.reachable


def make_socket_directory(location: SocketLocation, uid: int) -> None:
    """
    Create the control socket's directory, if the daemon is responsible for it.

    :param uid: the daemon's user.
    :raises CannotListen: it can't be made, or is not private.
    """
    if location.own_directory is None:
        return
    try:
        os.makedirs(location.own_directory, mode=0o700, exist_ok=True)
        if location.shared:
            check_owner(location.own_directory, uid)
    except OSError as error:
        raise _socket_refused(location.path, error) from error


def remove_stale_socket(path: str) -> None:
    """
    Remove a socket at which no process listens any more.

    :raises CannotListen: a process listens, or it is another kind of file. It stays.
    """
    try:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            raise _cannot_listen(
                path,
                "a file that is not a socket is in the way",
                "remove it, or set api.socket",
            )
        if _somebody_listens(path):
            raise _cannot_listen(
                path,
                "another process is listening on it, perhaps another e2d",
                "stop that process, or set api.socket to another path",
            )
        os.unlink(path)
    except FileNotFoundError:
        return
    except OSError as error:
        raise _socket_refused(path, error) from error


def _somebody_listens(path: str) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        # A full backlog would block, and shows as well that somebody listens.
        probe.setblocking(False)
        result = probe.connect_ex(path)
    # Any other error counts as "somebody listens": it may be another user's socket.
    return result not in {errno.ECONNREFUSED, errno.ENOENT}


def _inode_of(path: str) -> tuple[int, int] | None:
    try:
        file_status = os.lstat(path)
    except OSError:
        return None
    return file_status.st_dev, file_status.st_ino


def _socket_refused(path: str, error: OSError) -> CannotListen:
    return _cannot_listen(path, (error.strerror or str(error)).lower())


def _cannot_listen(
    path: str,
    reason: str,
    remedy: str = "set api.socket to a path that can be written to",
) -> CannotListen:
    return CannotListen(Problem(f"control socket {path}: {reason}", remedy))


LINK_CHECK_SECONDS = 60.0
"""
Seconds between checks that the symbolic link to the control socket still exists.

A logout removes the user's runtime directory, and the link in it.
"""


@define(eq=False, repr=False)
class SocketLink(InterruptibleService):
    """
    Maintains a symbolic link by which commands find the daemon's control socket.

    If no link can be made, commands need an option to find the socket. See Note [Links
    to control sockets].

    :param socket: the path of the control socket.
    :param directories: see `e2d.api.listen_addresses.link_directories`.
    """

    _socket: str
    _directories: Sequence[str]
    _link: str | None = field(default=None, init=False)

    def stopService(self) -> Deferred[None]:
        """Remove the symbolic link to the control socket, and stop."""
        if self._link is not None:
            with suppress(OSError):
                os.unlink(self._link)
        return super().stopService()

    async def _turn(self) -> float:
        if self._link is None or not os.path.lexists(self._link):
            self._link = self._make_link()
        return LINK_CHECK_SECONDS

    def _make_link(self) -> str | None:
        name = sha256(os.fsencode(self._socket)).hexdigest()[:12]
        for directory in self._directories:
            link = os.path.join(directory, name)
            with suppress(OSError, CannotListen):
                _make_private_directory(directory)
                _remove_dead_links(directory)
                # Replace the link, since commands try the newest first.
                with suppress(FileNotFoundError):
                    os.unlink(link)
                os.symlink(os.path.abspath(self._socket), link)
                return link
        return None


def _make_private_directory(directory: str) -> None:
    with suppress(FileExistsError):
        os.mkdir(directory, 0o700)
    check_owner(directory, os.geteuid())


def _remove_dead_links(directory: str) -> None:
    """Remove a directory's symbolic links to control sockets that no longer exist."""
    with os.scandir(directory) as entries:
        for entry in entries:
            if entry.is_symlink() and not os.path.exists(entry.path):
                os.unlink(entry.path)
