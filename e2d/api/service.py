"""
The Twisted service that serves the daemon's HTTP API.

Everybody who reaches ``api.addr`` can read. Commands are only taken on the control
socket, a UNIX socket whose permissions say who may give them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from errno import EAFNOSUPPORT

from twisted.application.service import Service
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IListeningPort

from e2d.advice.problem import Problem
from e2d.advice.target import Target
from e2d.api.control_socket import ControlSocket, SocketLink
from e2d.api.host_names import GuardedResource
from e2d.api.http_server import ApiSite, BoundedConnections
from e2d.api.listen_addresses import CannotListen, SocketLocation
from e2d.api.resources import (
    FrontPage,
    PathResource,
    ReadHandlers,
    command_pages,
    read_pages,
)
from e2d.api.retrying_port import RetryingPort, listen_error_text
from e2d.config.endpoints import ANY_HOST
from e2d.interfaces import (
    Command,
    IDaemonReactor,
    IDaemonView,
)
from e2d.model import Address


class ApiService(Service):
    """
    Listens on ``api.addr`` and on the control socket.

    The two are independent. If one can't be opened, it is tried again, and the status
    on the other one says what is wrong.

    :param view: the state that can be read.
    :param commands: the control commands of all features, by path.
    :param address: ``api.addr``; port 0 takes any free port.
    :param socket: the control socket.
    :param link_directories: see `e2d.api.listen_addresses.link_directories`.
    :param target: this daemon, for the advice in answers to commands.
    :param refresh: awaited before a page that shows what is not backed up.
    :param own_names: see `GuardedResource`.
    """

    def __init__(
        self,
        reactor: IDaemonReactor,
        view: IDaemonView,
        commands: Mapping[str, Command],
        address: Address,
        socket: SocketLocation,
        link_directories: Sequence[str] = (),
        target: Callable[[], Target] = Target,
        *,
        refresh: Callable[[], Awaitable[None]] | None = None,
        own_names: Collection[str] = (),
    ) -> None:
        self._reactor = reactor
        self._address = address
        handlers = ReadHandlers(view)
        reads = read_pages(handlers.by_path(), refresh)
        front = FrontPage(reactor, view, reads["/"], refresh)
        private = reads | read_pages({"/status": handlers.private_status}, refresh)
        public = GuardedResource(reads | {"/": front}, own_names)
        self._tcp_connections = self._bounded(public)
        orders = command_pages(commands, target)
        self._socket_connections = self._bounded(PathResource(private | orders))
        control_socket = ControlSocket(reactor, socket, self._socket_connections)
        self._unix = RetryingPort(
            clock=reactor,
            name=f"control socket {socket.path}",
            listen=control_socket.listen,
            is_lost=control_socket.is_lost,
        )
        self._tcp = RetryingPort(
            clock=reactor, name="api.addr", listen=self._listen_tcp
        )
        self._socket_link = SocketLink(socket.path, link_directories, clock=reactor)

    @property
    def http_address(self) -> Address | None:
        """
        The address on which the HTTP API listens; None if its TCP port is not open.
        """
        port = self._tcp.listening
        if port is None:
            return None
        host = port.getHost()
        assert isinstance(host, IPv4Address | IPv6Address)
        return Address(host.host, host.port)

    @property
    def warnings(self) -> Sequence[Problem]:
        """The problem of each port or socket of the API that is not open."""
        problems = (self._unix.problem, self._tcp.problem)
        return tuple(problem for problem in problems if problem is not None)

    def startService(self) -> None:
        """
        Open the control socket and the HTTP API's TCP port, retrying if that fails.
        """
        self._unix.open()
        self._tcp.open()
        self._socket_link.startService()
        super().startService()

    def stopService(self) -> Deferred[None]:
        """
        Close the API's ports and connections. Control commands that are running
        continue.

        :return: fires when no port and no connection is left.
        """
        super().stopService()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._socket_link.stopService()
        await self._tcp.close()
        await self._unix.close()
        await self._tcp_connections.close_all()
        await self._socket_connections.close_all()

    def _bounded(self, root: PathResource) -> BoundedConnections:
        return BoundedConnections(ApiSite(root, self._reactor))

    def _listen_tcp(self) -> IListeningPort:
        address = self._address
        try:
            return self._listen_at(address.host)
        except CannotListenError as error:
            raise CannotListen(
                Problem(
                    f"api.addr {address}: {listen_error_text(error)}",
                    "set api.addr to a free address of this host",
                )
            ) from error

    def _listen_at(self, host: str) -> IListeningPort:
        """``::`` means all addresses, also on a kernel without IPv6."""
        try:
            return self._reactor.listenTCP(
                self._address.port, self._tcp_connections, interface=host
            )
        except CannotListenError as error:
            if host != "::" or getattr(error.socketError, "errno", 0) != EAFNOSUPPORT:
                raise
        return self._listen_at(ANY_HOST)
