"""E2db follows the members of real etcds, and keeps away from other clusters."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import re
import select
import shutil
import signal
import socket
from urllib.request import ProxyHandler, build_opener

from twisted.internet import reactor  # noqa: TID251 - trial runs it

from e2d import e2db
from e2d.model import Address
from e2d.rpc import methods
from e2d.rpc.channel import open_channel
from e2d.rpc.errors import CallError
from tests.harness.e2db.connecting import (
    PASSWORD,
    UserTestCase,
    failure_of,
    read_once,
    sockets_to,
)
from tests.harness.e2db.database_users import in_thread
from tests.harness.e2db.databases import PATIENCE, QUICK, RawEtcd, User
from tests.harness.etcd.etcds import Etcds, Node
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.machines.tunnels import Tunnel
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import long

LENIENT = {"strict-reconfig-check": "false", "bcrypt-cost": "4"}
"""Members may be changed at once, one after the other."""


def learned(db: e2db.Database) -> set[str]:
    """The addresses that a connection has of the members."""
    return set(map(str, db._client.connection._members.addresses))


def wait_until_known(db: e2db.Database, *addresses) -> None:
    """Wait for the list that has just these."""
    until("the list", lambda: learned(db) == set(map(str, addresses)), PATIENCE)


def call(node: Node, method, **fields):
    """Repeat a call until a member takes it."""
    channel = open_channel(node.client.host, node.client.port)

    def attempt():
        with contextlib.suppress(CallError):
            return [channel.call_blocking(method, fields, PATIENCE, ())]

    try:
        return until(method.name, attempt, PATIENCE)[0]
    finally:
        channel.close()


def calls_at(node: Node) -> set[str]:
    """The methods that were ever called at an etcd, by its metrics."""
    with build_opener(ProxyHandler({})).open(f"http://{node.client}/metrics") as page:
        text = page.read().decode()
    return set(re.findall(r'server_started_total.grpc_method="(\w+)".*} [1-9]', text))


def answers(node: Node) -> bool:
    """Whether an etcd has started, without a call of its API."""
    with contextlib.suppress(OSError):
        calls_at(node)
        return True
    return False


def restart(node: Node, flags: dict[str, str]) -> None:
    """Start a member again, with some other flags."""
    node.kill()
    kept = [each for each in node.arguments if each[2:].partition("=")[0] not in flags]
    node.arguments = kept + [f"--{name}={value}" for name, value in flags.items()]
    node.start()


def advertise(node: Node, *others: Address) -> None:
    """Let a member advertise these addresses after its own."""
    urls = ",".join(f"http://{each}" for each in (node.client, *others))
    restart(node, {"advertise-client-urls": urls})


class FollowingTestCase(UserTestCase):
    """Has a cluster of its own."""

    def found(self, size: int, line=None, *, secure=False) -> list[Node]:
        """Start it."""
        settings = {**LENIENT, **(QUICK if size == 1 else {})}
        self.etcds = Etcds(line or newest(), secure, settings=settings)
        self.addCleanup(self.etcds.close)
        self.etcds.found(size)
        if not secure:
            self.etcd = RawEtcd(self.etcds)
        return list(self.etcds.nodes)

    def black_hole(self) -> tuple[Address, socket.socket]:
        """An address that takes connections and says nothing."""
        listener = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(listener.close)
        return Address(*listener.getsockname()), listener

    def stranger(self, address: Address) -> Node:
        """The member of another cluster, which has had no call."""
        flags = {
            f"{each}-client-urls": f"http://{address}"
            for each in ("listen", "advertise")
        }
        etcds = Etcds(self.etcds.line, settings={**QUICK, **flags})
        self.addCleanup(etcds.close)
        etcds.found(1)
        (node,) = etcds.nodes
        node.client = address
        until("the stranger", lambda: answers(node), PATIENCE)
        return node

    def reach(self, endpoint, *addresses, **options) -> e2db.Database:
        """A connection that has learned some addresses."""
        db = self.connect_to(str(endpoint), **options)
        until("an answer", lambda: not failure_of(db), PATIENCE)
        wait_until_known(db, *addresses)
        return db

    def replace(self, old: Node, *dbs: e2db.Database) -> Node:
        """Replace the only member. The connections see the new one as a learner."""
        url, name = self.etcds.new_peer_url(), f"n{len(self.etcds.nodes) + 1}"
        added = call(old, methods.MEMBER_ADD, peerURLs=[url], isLearner=True)
        new = self.etcds.prepare(name, {old.name: old.peer_url, name: url}, url)
        new.start()
        for db in dbs:
            wait_until_known(db, old.client, new.client)
        call(old, methods.MEMBER_PROMOTE, ID=added.member.ID)
        call(old, methods.MOVE_LEADER, targetID=added.member.ID)
        call(new, methods.MEMBER_REMOVE, ID=added.header.member_id)
        old.kill()
        return new


class ReplacementTests(FollowingTestCase):
    """No given address is left."""

    def test_replaced(self) -> None:
        """A watch, a lock and an idle connection go on, and leave nothing behind."""
        (old,) = self.found(1)
        db, idle = (self.connect_to(str(old.client)) for _ in "ab")
        fixed = self.connect_to(str(old.client), follow_members=False, timeout=1)
        until("an answer", lambda: not failure_of(fixed), PATIENCE)
        users = idle.table(User)
        with db.table(User).watch() as watch, db.lock("a"):
            change = in_thread(watch.next, PATIENCE)
            new = self.replace(old, db, idle)
            ann = users.insert(User(0, "ann"))
            self.assertEqual(ann, change.result(PATIENCE).row)
            self.assertRaises(e2db.LockTimeout, idle.lock("a", timeout=0).acquire)
        self.assertIn("did not answer", failure_of(fixed))
        db.close()
        idle.close()
        self.assertEqual([], self.threads(("e2db-members", "e2db-probe")))
        until("no socket", lambda: sockets_to(new.client.port) == 0, PATIENCE)

    @long
    def test_twice(self) -> None:
        """An idle connection drops those that left, and a lease is kept."""
        (first,) = self.found(1)
        db, holder = (
            self.reach(first.client, first.client),
            self.connect_to(self.etcd.endpoint),
        )
        with holder.lock("a", ttl=10) as lock:
            third = self.replace(self.replace(first, db, holder), db, holder)
            wait_until_known(db, third.client)
            read_once(db, PATIENCE)
            self.assertFalse(lock.wait_until_lost(11))
        db.close()
        holder.close()
        until("no socket", lambda: sockets_to(third.client.port) == 0, PATIENCE)

    @long
    def test_asyncio(self) -> None:
        """A watch on an event loop goes on."""
        (old,) = self.found(1)

        async def main() -> None:
            db = e2db.connect_asyncio(str(old.client), timeout=PATIENCE)
            await self.watch_through(db, old)

        asyncio.run(main())

    @long
    async def test_twisted(self) -> None:
        """Likewise, and trial finds no delayed call after it."""
        (old,) = self.found(1)
        db = e2db.connect_twisted(reactor, str(old.client), timeout=PATIENCE)
        await self.watch_through(db, old)

    async def watch_through(self, db, old: Node) -> None:
        """Replace the member while a watch is open, and the event loop is busy."""
        async with db:
            users = await db.table(User)
            async with users.watch() as watch:
                await watch.next(0.1)
                self.replace(old, db)
                change = watch.next(PATIENCE)
                self.assertEqual(await users.insert(User(0, "ann")), (await change).row)
        self.assertEqual([], self.threads(("e2db-members", "e2db-probe")))

    def test_never_closed(self) -> None:
        """A connection that the program has dropped is freed."""
        self.connect()
        e2db.connect(self.etcd.endpoint, timeout=PATIENCE).counter("a").get()
        until(
            "no thread", lambda: (gc.collect(), self.threads("e2db-members"))[1] == []
        )


@long
@on_each_line
class FailureTests(FollowingTestCase):
    """Three members, of which the first is given."""

    def test_frozen(self, line) -> None:
        """A user loses one attempt, though the list also has a black hole."""
        nodes, (hole, _) = self.found(3, line), self.black_hole()
        self.enable_users()
        advertise(nodes[1], hole)
        addresses = [hole, *(each.client for each in nodes)]
        db = self.reach(
            nodes[0].client, *addresses, user="writer", password=PASSWORD, timeout=30
        )
        nodes[0].freeze()
        self.assertIn(
            "did not answer",
            str(self.assertRaises(e2db.Unavailable, self.read, db, 0.1)),
        )
        self.read(db, PATIENCE)
        self.assertEqual(1, db.counter("a").add())

    def test_no_quorum(self, line) -> None:
        """The error names each address. The list is kept, and used afterwards."""
        nodes = self.found(3, line)
        db = self.reach(nodes[0].client, *(each.client for each in nodes), timeout=3)
        nodes[0].kill()
        nodes[1].kill()
        failure = failure_of(db)
        for each in nodes:
            self.assertIn(f"{each.client}: ", failure)
        self.assertLessEqual(len(self.threads("e2db-probe")), 3)
        nodes[1].start()
        until("an answer", lambda: not failure_of(db), PATIENCE)

    def test_cut_off(self, line) -> None:
        """An idle connection leaves a member that has a list but no leader."""
        nodes = self.found(3, line)
        db = self.reach(nodes[0].client, *(each.client for each in nodes))
        connection = db._client.connection
        channel = connection.channel()
        nodes[1].kill()
        nodes[2].kill()
        until("a search", lambda: self.threads("e2db-probe"), PATIENCE)
        self.assertTrue(channel.has_lost_connection())

    def read(self, db: e2db.Database, timeout: float) -> None:
        """Make a single attempt within the namespace."""
        client = db._client
        client.runtime.run(
            client.call_once(methods.RANGE, {"key": self.prefix}, timeout)
        )


@long
@on_each_line
class StrangerTests(FollowingTestCase):
    """Another cluster gets probes, and nothing else."""

    def assert_left_alone(self, db: e2db.Database, stranger: Node) -> None:
        """A write fails for want of a member, and the stranger has not seen it."""
        self.assertRaises(e2db.Error, db.counter("a").add)
        reason = "another cluster"
        until("the reason is first", lambda: reason in failure_of(db)[:40], PATIENCE)
        self.assertEqual({"Watch"}, calls_at(stranger))

    def test_advertised(self, line) -> None:
        """No password goes to it while the member is down."""
        (node,) = self.found(1, line)
        stranger = self.stranger(Address("127.0.0.1", *free_ports(1)))
        advertise(node, stranger.client)
        self.etcd = RawEtcd(self.etcds)
        self.enable_users()
        login = {"user": "writer", "password": PASSWORD, "timeout": 5}
        db = self.reach(node.client, node.client, stranger.client, **login)
        node.kill()
        self.assert_left_alone(db, stranger)
        node.start()
        until("an answer", lambda: not failure_of(db), PATIENCE)

    def test_takes_over_address(self, line) -> None:
        """No channel connects to it unseen. The address is used again later."""
        (old,) = self.found(1, line)
        db = self.reach(old.client, old.client, timeout=3)
        new = self.replace(old, db)
        until("an answer", lambda: not failure_of(db), PATIENCE)
        db._client.connection._follower.stop()  # as between two of its lists
        db.counter("a").add()
        new.kill(signal.SIGTERM)  # otherwise it may forget the removal
        stranger = self.stranger(new.client)
        self.assert_left_alone(db, stranger)
        stranger.kill()
        new.start()
        until("an answer", lambda: not failure_of(db), PATIENCE)

    def test_at_given_address(self, line) -> None:
        """It is not taken for a restore while the cluster serves."""
        (old,) = self.found(1, line)
        db = self.reach(old.client, old.client)
        self.replace(old, db)
        db._client.connection._follower.stop()
        stranger = self.stranger(old.client)
        self.assertEqual(1, db.counter("a").add())
        self.assertLessEqual(calls_at(stranger), {"Watch"})


@long
class GivenAddressTests(FollowingTestCase):
    """The members' own addresses are of no use."""

    def test_tunnel(self) -> None:
        """Nothing connects to the loopback that they advertise."""
        (node,), (hole, listener) = self.found(1), self.black_hole()
        advertise(node, hole)
        tunnel = Tunnel(node.client)
        self.addCleanup(tunnel.close)
        db = self.reach(tunnel.address, timeout=3)
        until("a list", lambda: "MemberList" in calls_at(node), PATIENCE)
        tunnel.cut()
        self.assertEqual(1, db.counter("a").add())
        tunnel.close()
        self.assertIn("did not answer", failure_of(db))
        self.assertEqual([], select.select([listener], [], [], 0)[0])

    def test_black_hole(self) -> None:
        """The first attempt succeeds while the probe of the hole still waits."""
        (node,), (hole, listener) = self.found(1), self.black_hole()
        advertise(node, hole)
        db = self.reach(node.client, node.client, hole)
        self.assertEqual([], select.select([listener], [], [], 0)[0])
        connection = db._client.connection
        for _ in range(20):
            connection.fail_over(connection.channel())
            read_once(db, PATIENCE)
        self.assertIn(hole.port, {each.port for each in connection._search._probes})
        self.assertLessEqual(len(self.threads("e2db-probe")), 2)
        until("two sockets", lambda: sockets_to(node.client.port) <= 2, PATIENCE)
        db.close()
        self.assertEqual([], self.threads(("e2db-members", "e2db-probe")))

    def test_restore(self) -> None:
        """A cluster with a new id is taken there, and its members are learned."""
        (node,), (hole, _) = self.found(1), self.black_hole()
        advertise(node, hole)
        db = self.reach(node.client, node.client, hole)
        db.counter("a").add()
        node.kill()
        self.assertRaises(e2db.Unavailable, read_once, db, 1)
        shutil.rmtree(node.directory / node.name)
        node.arguments.append("--initial-cluster-token=restored")
        advertise(node)
        self.assertEqual(0, db.counter("a").get())
        self.assertEqual(1, db._client.restores.count)
        wait_until_known(db, node.client)

    def test_tls(self) -> None:
        """Only https is learned, and only a name of the certificate is used."""
        (node,), (hole, _) = self.found(1, secure=True), self.black_hole()
        own, port = self.etcds.security, node.client.port
        named, unnamed = Tunnel(node.client), Address("127.0.0.9", port)
        self.addCleanup(named.close)
        urls = (f"http://{hole}", f"https://{named.address}", f"https://{unnamed}")
        given = Tunnel(node.client)
        self.addCleanup(given.close)
        flags = {
            "listen-client-urls": f"https://{node.client},https://{unnamed}",
            "advertise-client-urls": ",".join((f"https://{given.address}", *urls)),
        }
        restart(node, flags)
        files = {
            "ca_cert": own.authority.ca,
            "cert_cert": own.root.cert,
            "cert_key": own.root.key,
        }
        db = self.reach(
            given.address, given.address, named.address, unnamed, timeout=3, **files
        )
        given.close()
        until("an answer", lambda: not failure_of(db), PATIENCE)
        named.close()
        self.assertIn("no member", failure_of(db))
