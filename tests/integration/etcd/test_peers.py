"""Talking to the other members of etcd, on three real ones of each release line."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from pathlib import Path

from twisted.internet import reactor  # noqa: TID251 - real sockets need a real one
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IListeningPort
from twisted.internet.ssl import DefaultOpenSSLContextFactory
from twisted.internet.task import deferLater
from twisted.python.threadpool import ThreadPool
from twisted.web.resource import Resource
from twisted.web.server import Site
from twisted.web.static import Data

from e2d.etcd.client.connection import Timeouts
from e2d.etcd.client.peers import EtcdPeers
from e2d.etcd.client.session import Login
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import EtcdError
from simulation.certificates import TestAuthority, TestLeaf
from simulation.contracts.driving import driven
from simulation.contracts.etcd_peers import EtcdPeersContract, EtcdPeersTests
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds, Node, Security, shared
from tests.harness.etcd.lines import lines
from tests.harness.ports import free_ports
from tests.harness.watching import loads
from tests.options import scaled


def _files(security: Security, name: str) -> ClientTLS:
    leaf = getattr(security, name)
    return ClientTLS(
        ca=str(security.authority.ca), cert=str(leaf.cert), key=str(leaf.key)
    )


class PeersCase(EtcdPeersTests, TestCase):
    """Three etcds that are up, and peers that are closed when a test ends."""

    line = EtcdLine("", None)
    kind = "plain"
    timeout = 180
    limit_seconds = scaled(20)
    at_once_seconds = 2.4
    tries = 10

    def setUp(self) -> Deferred[None]:
        """A pool of threads, and the shared cluster."""
        self.etcds = shared(self.kind, self.line, 3, secure=self.kind == "tls")
        self.pool = ThreadPool(0, 8)
        self.pool.start()
        self.frozen: set[str] = set()
        self.killed: set[str] = set()
        self.peers = self.made()
        return Deferred.fromCoroutine(self.serving())

    def tearDown(self) -> Deferred[None]:
        """Mend what the test did, and close; trial sees whether anything is left."""
        for name in tuple(self.frozen):
            self.thaw(name)
        for name in self.killed:
            self.node(name).start()
        return Deferred.fromCoroutine(self._close())

    async def _close(self) -> None:
        await self.peers.close()
        self.pool.stop()

    def made(self) -> EtcdPeers:
        """The peers of this test."""
        return EtcdPeers(reactor, self.pool, timeouts=Timeouts(request=3.0))

    async def serving(self) -> None:
        """Until each member hears the same leader."""
        for _ in range(1000):
            try:
                leaders = [
                    (await self.client(name).status()).leader
                    for name in ("n1", "n2", "n3")
                ]
                await self.client("n1").members()
            except EtcdError:
                leaders = [None]
            if leaders[0] is not None and len(set(leaders)) == 1:
                return
            await self.settle(0.02)
        raise self.failureException("etcd did not serve within 20 s")

    def drive(self, done: Deferred[None]) -> object:
        """Trial waits for it."""
        return done

    async def settle(self, seconds: float) -> None:
        """Wait."""
        await deferLater(reactor, seconds)

    def seconds(self) -> float:
        """The reactor's."""
        return reactor.seconds()

    def node(self, name: str) -> Node:
        """A member's process."""
        return next(node for node in self.etcds.nodes if node.name == name)

    def urls(self, name: str) -> Sequence[str]:
        """As it advertises them."""
        scheme = "https" if self.kind == "tls" else "http"
        return [f"{scheme}://{self.node(name).client}"]

    def freeze(self, name: str) -> None:
        """Until the test ends."""
        self.node(name).freeze()
        self.frozen.add(name)

    def thaw(self, name: str) -> None:
        """It goes on."""
        self.node(name).thaw()
        self.frozen.discard(name)

    def kill(self, name: str) -> None:
        """Until the test ends."""
        self.node(name).kill()
        self.killed.add(name)


class PlainContract(EtcdPeersContract, PeersCase):
    """The contract, in plain text."""

    def test_loads_late(self) -> None:
        """Naming the peers loads nothing of HTTP: etcd starts sooner."""
        self.assertFalse(loads("e2d.etcd.client.peers", "twisted.web"))


class TLS(PeersCase):
    """Both sides with certificates."""

    kind = "tls"

    def made(self) -> EtcdPeers:
        """With a certificate."""
        return self.made_with(_files(self.security, "root"))

    def made_with(self, tls: ClientTLS) -> EtcdPeers:
        """With other files."""
        return EtcdPeers(reactor, self.pool, tls=tls, timeouts=Timeouts(request=3.0))

    @property
    def security(self) -> Security:
        """Of the cluster."""
        assert self.etcds.security is not None
        return self.etcds.security

    @driven
    async def test_frozen_member_leaves_nothing(self) -> None:
        """A connection that can't say good-bye is not waited for."""
        self.freeze("n2")
        await self.unavailable(self.peers.received_bytes(self.urls("n2")))

    @driven
    async def test_no_plain_text(self) -> None:
        """Where there are certificates nobody is asked without them."""
        urls = [f"http://{self.node('n1').client}"]
        self.assertIsNone(self.peers.client(urls))
        await self.unavailable(self.peers.received_bytes(urls))

    @driven
    async def test_stranger_not_let_in(self) -> None:
        """Without a certificate etcd tells nothing, and we say that it was TLS."""
        stranger = self.made_with(ClientTLS(ca=str(self.security.authority.ca)))
        error = await self.unavailable(stranger.received_bytes(self.urls("n1")))
        await stranger.close()
        self.assertIn("TLS", error.reason)

    @driven
    async def test_unknown_authority(self) -> None:
        """An etcd whose certificate somebody else signed is not believed."""
        directory = Path(self.mktemp())
        directory.mkdir()
        other = self.made_with(_files(Security.make(directory), "root"))
        error = await self.unavailable(other.received_bytes(self.urls("n1")))
        await other.close()
        self.assertIn("certificate verify failed", error.reason)

    @driven
    async def test_files_are_missing(self) -> None:
        """Files that are not there are told by their names."""
        other = self.made_with(ClientTLS(ca="/nowhere/ca.crt"))
        error = await self.unavailable(other.received_bytes(self.urls("n1")))
        await other.close()
        self.assertIn("/nowhere/ca.crt", error.reason)

    def serve(self, leaf: TestLeaf, port: int, host: str) -> IListeningPort:
        """Metrics, by somebody with this certificate."""
        root = Resource()
        root.putChild(b"metrics", Data(b"etcd_server_has_leader 1\n", "text/plain"))
        context = DefaultOpenSSLContextFactory(str(leaf.key), str(leaf.cert))
        return reactor.listenSSL(port, Site(root), context, interface=host)

    @driven
    async def test_authority_below_another(self) -> None:
        """It is enough to know that one, as it is for etcd."""
        directory = Path(self.mktemp())
        directory.mkdir()
        known = self.security.authority
        below = known.sign(TestAuthority.make(directory, known.now, "below"), directory)
        (port,) = free_ports(1)
        server = self.serve(below.issue("server"), port, "127.0.0.4")
        peers = self.made_with(ClientTLS(ca=str(below.ca)))
        self.assertEqual(await peers.received_bytes([f"https://127.0.0.4:{port}"]), {})
        await peers.close()
        await server.stopListening()

    @driven
    async def test_certificate_of_another_host(self) -> None:
        """Signed by the right authority is not enough: it must be the host asked."""
        one, two = free_ports(2)
        known = self.serve(self.security.server, one, "127.0.0.4")
        other = self.serve(self.security.server, two, "127.0.0.5")
        urls = [
            f"https://{p.getHost().host}:{p.getHost().port}" for p in (known, other)
        ]
        self.assertEqual(dict(await self.peers.received_bytes(urls[:1])), {})
        error = await self.unavailable(self.peers.received_bytes(urls[1:]))
        await known.stopListening()
        await other.stopListening()
        self.assertIn("certificate verify failed", error.reason)

    @driven
    async def test_short_wildcard(self) -> None:
        """Twisted does not take it for a name, and etcd's other clients do."""
        await self.accepts("short", "*.internal")

    @driven
    async def test_underscore(self) -> None:
        """Likewise; Docker Compose makes such names."""
        await self.accepts("underscore", "etcd_1")

    async def accepts(self, file, name) -> None:
        """A certificate for this name, but only where it is expected."""
        server = self.security.authority.issue(file, names=[name])
        (port,) = free_ports(1)
        listening = self.serve(server, port, "127.0.0.4")
        urls, ca = [f"https://127.0.0.4:{port}"], str(self.security.authority.ca)
        by_name = ClientTLS(
            ca=ca, server_cert=str(server.cert), advertised_host="127.0.0.4"
        )
        known, strict = self.made_with(by_name), self.made_with(ClientTLS(ca=ca))
        self.assertEqual(await known.received_bytes(urls), {})
        await self.unavailable(strict.received_bytes(urls))
        await known.close()
        await strict.close()
        await listening.stopListening()


@cache
def _enable_auth(etcds: Etcds) -> None:
    etcds.etcdctl("user", "add", "root:secret")
    etcds.etcdctl("user", "grant-role", "root", "root")
    etcds.etcdctl("auth", "enable")


class Auth(PeersCase):
    """With etcd's own users: a password for the clients, nothing for metrics."""

    kind = "auth"

    async def serving(self) -> None:
        """With users, once they can be made."""
        await super().serving()
        _enable_auth(self.etcds)

    def made(self) -> EtcdPeers:
        """With a login."""
        login = Login("root", str(self.etcds.directory / "password"))
        return EtcdPeers(reactor, self.pool, login=login)

    @driven
    async def test_logged_in(self) -> None:
        """Who has no login is refused what needs one; we are not."""
        stranger = EtcdPeers(reactor, self.pool)
        client = stranger.client(self.urls("n1"))
        assert client is not None
        with self.assertRaises(EtcdError):
            await client.get(b"key")
        self.assertIsNone(await self.client("n1").get(b"key"))
        await stranger.close()


for _line in lines():
    for _case in (PlainContract, TLS, Auth):
        _name = f"{_case.__name__}Tests_{_line.suffix}"
        globals()[_name] = type(
            _name,
            (_case,),
            {
                "__module__": __name__,
                "__doc__": f"{_case.__doc__} etcd {_line.name}.",
                "line": _line,
                "skip": _line.missing,
            },
        )
# Bases are not test cases of their own.
del PeersCase, PlainContract, TLS, Auth, _case
