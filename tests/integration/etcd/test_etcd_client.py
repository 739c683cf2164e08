"""The etcd client on real etcds of all release lines that this machine has."""

from __future__ import annotations

import contextlib
import gc
from functools import partial

from twisted.internet import reactor  # noqa: TID251 - real sockets need a real one
from twisted.internet.defer import Deferred, execute, gatherResults, succeed
from twisted.internet.task import deferLater
from twisted.python.threadpool import ThreadPool

from e2d.archive.rows import split_row
from e2d.etcd.client import etcd_client
from e2d.etcd.client.connection import Timeouts
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.session import Login
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import EtcdDenied, EtcdRefused, EtcdUnavailable
from e2d.rpc import methods
from e2d.rpc.channel import GrpcChannel
from simulation.contracts.driving import driven
from simulation.contracts.etcd_client import EtcdClientContract
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds, Node, shared
from tests.harness.etcd.lines import lines
from tests.harness.watching import loads
from tests.options import long


class ClientTestCase(TestCase):
    """A pool of threads, and clients that are closed when a test ends."""

    line = EtcdLine("", None)
    timeout = 120

    def setUp(self) -> None:
        """Start the pool."""
        self.pool = ThreadPool(0, 8)
        self.pool.start()
        self.clients: list[EtcdClient] = []

    async def _close(self) -> None:
        for client in self.clients:
            await client.close()
        if not self.pool.joined:
            self.pool.stop()

    def tearDown(self) -> Deferred[None]:
        """Close the clients, then the pool."""
        return Deferred.fromCoroutine(self._close())

    def drive(self, done: Deferred[None]) -> object:
        """Trial waits for it."""
        return done

    async def settle(self, seconds: float) -> None:
        """Wait."""
        await deferLater(reactor, seconds)

    def connect(
        self,
        node: Node,
        tls: ClientTLS | None = None,
        login: Login | None = None,
        timeouts: Timeouts = Timeouts(),  # noqa: B008 - it is frozen
    ) -> EtcdClient:
        """A client of a node."""
        client = EtcdClient(
            reactor, self.pool, node.client, tls=tls, login=login, timeouts=timeouts
        )
        self.clients.append(client)
        return client

    async def serving(self, client: EtcdClient) -> None:
        """Wait until a member answers with quorum."""
        for _ in range(1000):
            try:
                await client.members()
            except (EtcdRefused, EtcdUnavailable):
                await self.settle(0.02)
            else:
                return
        raise self.failureException("etcd did not serve within 20 s")


def _files(etcds: Etcds, name: str) -> ClientTLS:
    assert etcds.security is not None
    leaf = getattr(etcds.security, name)
    return ClientTLS(
        ca=str(etcds.security.authority.ca), cert=str(leaf.cert), key=str(leaf.key)
    )


class PlainContract(ClientTestCase, EtcdClientContract):
    """The contract, in plain text."""

    def setUp(self) -> Deferred[None]:
        """A client of the shared etcd."""
        super().setUp()
        return Deferred.fromCoroutine(self._begin())

    async def _begin(self) -> None:
        self.client = self.connect(shared("", self.line, 1).nodes[0])
        await self.serving(self.client)

    @driven
    async def test_spurious_failure_to_connect(self) -> None:
        """The call is repeated once, but never if it may have been sent."""
        real, failures = GrpcChannel.call, []
        spurious = (
            "failed to connect to all addresses; last error: UNKNOWN:"
            " ipv4:127.0.0.1:2379: Invalid argument"
        )

        def call(*arguments):
            if not failures:
                return real(*arguments)
            arguments[-1]("UNAVAILABLE", failures.pop(), None)
            return lambda: None

        self.patch(GrpcChannel, "call", call)
        for _ in range(2):  # with users, first the login fails, and then the call
            failures.append(spurious)
            await self.client.put(b"spurious", b"", None)
        for texts in ([spurious, spurious], ["recvmsg: Invalid argument"]):
            failures.extend(texts)
            with self.assertRaises(EtcdUnavailable):
                await self.client.put(b"spurious", b"", None)
            self.assertEqual(failures, [])

    @driven
    async def test_changes_in_parts(self) -> None:
        """An answer that is larger than the window of its stream comes in order."""
        first, parts = await self.client.revision() + 1, []
        values = [bytes([n]) * size for n, size in enumerate([1, 700_000, 0, 300_000])]
        for value in values:
            await self.client.put(b"parts", value, None)
        last = await self.client.revision()
        reached = await self.client.changes(first, last, partial(execute, parts.append))
        rows = [split_row(each.row) for part in parts for each in part.changes]
        self.assertEqual(reached, last)
        self.assertTrue([value for key, value, _ in rows if key == b"parts"] == values)

    @driven
    async def test_changes_of_each_kind(self) -> None:
        """A delete has only its key, and the leases of later puts are left out."""
        leases = [await self.client.grant_lease(600) for _ in range(2)]
        first, parts = await self.client.put(b"kinds", b"1", None), []
        await self.client.put(b"kinds", b"2", leases[0])
        await self.client.delete(b"kinds", None)
        await self.client.put(b"kinds", b"3", leases[1])
        await self.client.changes(first, first + 2, partial(execute, parts.append))
        for lease in leases:
            await self.client.revoke_lease(lease)
        *puts, delete = [change for part in parts for change in part.changes]
        self.assertEqual([split_row(put.row)[1] for put in puts], [b"1", b"2"])
        self.assertEqual(delete, (first + 2, True, b"\x0a\x05kinds"))
        self.assertEqual([e for part in parts for e in part.leases], [0, leases[0], 0])

    @driven
    async def test_unknown_lease_and_revision(self) -> None:
        """An unknown lease has no TTL, and a future revision is refused."""
        revision = await self.client.revision()
        self.assertEqual(await self.client.granted_ttl(12345), 0)
        code, _ = await self.refusal_of(self.client.has_history(revision + 1000))
        self.assertEqual(code, "OUT_OF_RANGE")


class TLSContract(PlainContract):
    """The contract, both sides with certificates."""

    async def _begin(self) -> None:
        etcds = shared("", self.line, 1, secure=True)
        self.client = self.connect(etcds.nodes[0], _files(etcds, "root"))
        await self.serving(self.client)


def _with_auth(line: EtcdLine) -> Etcds:
    return shared("auth", line, 1, secure=True)


class AuthContract(PlainContract):
    """The contract, with etcd's own users: root logs in by password."""

    async def _begin(self) -> None:
        etcds = _with_auth(self.line)
        by_name = _files(etcds, "root")
        first = self.connect(etcds.nodes[0], by_name)
        await self.serving(first)
        if not (etcds.directory / "auth").exists():
            etcds.etcdctl("user", "add", "root:secret")
            etcds.etcdctl("user", "add", "nobody:nothing")
            etcds.etcdctl("user", "grant-role", "root", "root")
            etcds.etcdctl("auth", "enable")
            (etcds.directory / "auth").touch()
        login = Login("root", str(etcds.directory / "password"))
        self.client = self.connect(etcds.nodes[0], _files(etcds, "nobody"), login)

    @driven
    async def test_certificate_names_the_user(self) -> None:
        """A certificate of root's needs no password; another's is denied."""
        etcds = _with_auth(self.line)
        root = self.connect(etcds.nodes[0], _files(etcds, "root"))
        await root.put(b"by-certificate", b"", None)
        nobody = self.connect(etcds.nodes[0], _files(etcds, "nobody"))
        code, _ = await self.refusal_of(nobody.put(b"by-certificate", b"", None))
        self.assertEqual(code, "PERMISSION_DENIED")
        code, _ = await self.refusal_of(nobody.get_many([b"by-certificate"], None))
        self.assertEqual(code, "PERMISSION_DENIED")
        with self.assertRaises(EtcdRefused):
            await nobody.changes(1, 1, self.fail)

    @driven
    async def test_leases_of_others(self) -> None:
        """Newer etcds deny their list, but each tells any user whether one lives."""
        lease = await self.client.grant_lease(900)
        await self.client.put(b"leased", b"", lease)
        etcds = _with_auth(self.line)
        nobody = self.connect(etcds.nodes[0], _files(etcds, "nobody"))
        with contextlib.suppress(EtcdDenied):
            self.assertIn(lease, await nobody.leases())
        self.assertEqual(await nobody.granted_ttl(lease), 900)
        await self.client.revoke_lease(lease)

    @driven
    async def test_fragile_reads(self) -> None:
        """A release that may crash gets no transaction, and gives the same answers."""
        version = (await self.client.status()).version
        self.patch(etcd_client, "_FRAGILE_READS", {version})
        self.patch(methods, "TXN", None)
        await self.test_get_many()

    @driven
    async def test_users_beside_the_watch(self) -> None:
        """After a watch, a change of roles is seen without a new connection."""
        before = await self.client.auth_revision()
        revision = await self.client.put(b"beside", b"", None)
        await self.client.changes(revision, revision, succeed)
        self.patch(EtcdClient, "gauge", lambda *_: self.fail("it has connected"))
        self.assertEqual(await self.client.auth_revision(), before)
        _with_auth(self.line).etcdctl("role", "add", "beside")
        self.assertEqual(await self.client.auth_revision(), before + 1)

    @driven
    async def test_metrics_keep_their_connection(self) -> None:
        """All of them are read on one connection."""
        self.patch(EtcdClient, "_read_metrics", lambda *_: self.fail("a handshake"))
        name = "process_start_time_seconds"  # near the end
        channel = await self.client._connection.http2_channel()
        for _ in range(2):
            self.assertIn(name, await self.client.metrics([name]))
        self.assertIs(await self.client._connection.http2_channel(), channel)

    @driven
    async def test_expired_token_is_renewed(self) -> None:
        """A token that the member has forgotten costs no failed call."""
        await self.client.put(b"token", b"1", None)
        (node,) = _with_auth(self.line).nodes
        node.kill()
        node.start()
        await self.serving(self.client)
        await self.client.put(b"token", b"2", None)

    @driven
    async def test_wrong_password_refused(self) -> None:
        """A wrong password is said so, not waited on."""
        etcds = _with_auth(self.line)
        (etcds.directory / "wrong").write_text("wrong")
        login = Login("root", str(etcds.directory / "wrong"))
        client = self.connect(etcds.nodes[0], _files(etcds, "nobody"), login)
        code, _ = await self.refusal_of(client.get(b"key"))
        self.assertEqual(code, "INVALID_ARGUMENT")


def _grpc_operations() -> int:
    """How many batches of operations gRPC has started, and not freed."""
    gc.collect()
    return sum(type(each).__name__ == "_BatchOperationTag" for each in gc.get_objects())


class Behaviour(ClientTestCase):
    """What only a real etcd shows: connections, processes, quorum."""

    def setUp(self) -> None:
        """Clusters of this test alone."""
        super().setUp()
        self.etcds = Etcds(self.line)
        self.addCleanup(self.etcds.close)

    @driven
    async def test_made_before_etcd_listens(self) -> None:
        """A client that is older than its etcd works as soon as etcd does."""
        self.etcds.found(1)
        (node,) = self.etcds.nodes
        node.kill()
        client = self.connect(node)
        with self.assertRaises(EtcdUnavailable):
            await client.status()
        node.start()
        await self.serving(client)

    @driven
    async def test_loads_grpc_late(self) -> None:
        """Naming the client loads nothing of gRPC: commands start faster."""
        self.assertFalse(loads("e2d.etcd.client.etcd_client", "grpc"))

    @driven
    async def test_frozen_etcd(self) -> None:
        """A frozen etcd is unavailable after the deadline; a call can be cancelled."""
        self.etcds.found(1)
        (node,) = self.etcds.nodes
        client = self.connect(node, timeouts=Timeouts(request=1.0))
        await self.serving(client)
        node.freeze()
        cancelled = Deferred.fromCoroutine(client.get(b"key"))
        cancelled.cancel()
        self.failureResultOf(cancelled)
        with self.assertRaises(EtcdUnavailable):
            await client.get(b"key")
        node.thaw()
        await self.serving(client)

    @driven
    async def test_watch_ends_with_the_connection(self) -> None:
        """A watch whose member died says so; it does not go on silently."""
        self.etcds.found(1)
        (node,) = self.etcds.nodes
        client = self.connect(node)
        await self.serving(client)
        revision = await client.put(b"key", b"", None)
        await client.changes(revision, revision, succeed)
        future = revision + 1
        waiting = Deferred.fromCoroutine(client.changes(future, future, self.fail))
        await client.status()
        node.kill()
        with self.assertRaises(EtcdUnavailable):
            await waiting

    @driven
    async def test_no_list_without_quorum(self) -> None:
        """One of three proves nothing, and still says what it remembers."""
        self.etcds.found(3)
        first, second, third = self.etcds.nodes
        client = self.connect(first, timeouts=Timeouts(request=2.0))
        await self.serving(client)
        second.kill()
        third.kill()
        with self.assertRaises(EtcdUnavailable):
            await client.members()
        self.assertEqual(len(await client.members_serializable()), 3)
        await client.status()

    @driven
    async def test_closed_snapshots_are_freed(self) -> None:
        """Nothing of a snapshot that is closed halfway stays in gRPC."""
        self.etcds.found(1)
        client = self.connect(self.etcds.nodes[0])
        await self.serving(client)
        for number in range(4):
            await client.put(b"%d" % number, bytes(1_000_000), None)
        before = _grpc_operations()
        for _ in range(10):
            source = await client.snapshot()
            await source.read()
            await source.close()
        await self._close()
        self.assertLessEqual(_grpc_operations(), before)

    @driven
    async def test_no_defragmentation_beside_a_snapshot(self) -> None:
        """Etcd would wait for the stream's end, and block all requests meanwhile."""
        self.etcds.found(1)
        client = self.connect(self.etcds.nodes[0])
        await self.serving(client)
        source = await client.snapshot()
        with self.assertRaises(EtcdRefused):
            await client.defragment()
        await source.close()
        await client.defragment()

    @long
    @driven
    async def test_many_changes(self) -> None:
        """Ten watches give each revision once, up to the last."""
        self.etcds.found(1)
        client = self.connect(self.etcds.nodes[0])
        await self.serving(client)
        for _ in range(101):
            puts = (client.put(b"key", bytes(1000), None) for _ in range(100))
            await gatherResults(map(Deferred.fromCoroutine, puts))
        for last, end in (1001, 1001), (1002, 1002), (3500, 3500), (10_100, 10_001):
            parts = []
            reached = await client.changes(2, last, partial(execute, parts.append))
            revisions = [each.revision for part in parts for each in part.changes]
            self.assertEqual(reached, end)
            self.assertEqual(revisions, list(range(2, end + 1)))

    @long
    @driven
    async def test_few_streams(self) -> None:
        """It opens no more watches than etcd allows."""
        self.etcds.settings = {"max-concurrent-streams": "2"}
        self.etcds.found(1)
        client = self.connect(self.etcds.nodes[0])
        await self.serving(client)
        for _ in range(2100):
            await client.put(b"key", b"", None)
        self.assertEqual(await client.changes(2, 2100, partial(execute, bool)), 2001)

    @driven
    async def test_changes_break_off(self) -> None:
        """Etcd's death within an answer is an error. The next call connects again."""
        self.etcds.found(1)
        (node,) = self.etcds.nodes
        client = self.connect(node)
        await self.serving(client)
        for _ in range(5):
            await client.put(b"key", bytes(1_000_000), None)
        with self.assertRaises(EtcdUnavailable):
            await client.changes(2, 6, lambda _part: execute(node.kill))
        node.start()
        await self.serving(client)
        self.assertEqual(await client.changes(2, 6, partial(execute, bool)), 6)

    @driven
    async def test_snapshot_breaks_off(self) -> None:
        """A snapshot that etcd's death cuts short is an error, not an end."""
        self.etcds.found(1)
        (node,) = self.etcds.nodes
        client = self.connect(node)
        await self.serving(client)
        for number in range(48):
            await client.put(b"%d" % number, bytes(1_000_000), None)
        source = await client.snapshot()
        await source.read()
        node.kill()
        with self.assertRaises(EtcdUnavailable):
            while await source.read():
                pass


for _line in lines():
    for _case in (PlainContract, TLSContract, AuthContract, Behaviour):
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
del ClientTestCase, PlainContract, TLSContract, AuthContract, Behaviour, _case
