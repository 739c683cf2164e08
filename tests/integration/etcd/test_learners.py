"""Learners in a cluster with authentication, on real etcds."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from twisted.internet import reactor  # noqa: TID251 - real sockets need a real one
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.python.threadpool import ThreadPool

from e2d.config.secret import Secret
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.peers import EtcdPeers
from e2d.etcd.client.session import ClusterSessions, Login
from e2d.interfaces import EtcdError, EtcdUnavailable, IEtcdClient
from e2d.model import EtcdRole, EtcdStatus, MemberID
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds, Node
from tests.harness.etcd.lines import on_each_line
from tests.options import scaled

PATIENCE = scaled(60)
SNAPSHOTS = ("--snapshot-count=20", "--snapshot-catchup-entries=5")
"""Who joins is sent what there is, and not the log with all that was given so far."""


@on_each_line
class GrownTests(TestCase):
    """A cluster whose members joined one by one, as one e2d of them sees it."""

    timeout = 480

    def setUp(self) -> None:
        """A pool of threads."""
        self.pool = ThreadPool(0, 8)
        self.pool.start()

    def begin(self, line: EtcdLine) -> None:
        """One member, with a user."""
        self.etcds = Etcds(line)
        self.addCleanup(self.etcds.close)
        self.etcds.found(1)
        (first,) = self.etcds.nodes
        first.kill()
        first.arguments += self.options(line)
        first.start()
        login = Login("root", password=Secret("secret"))
        self.sessions = ClusterSessions()
        self.peers = EtcdPeers(reactor, self.pool, login=login, sessions=self.sessions)
        self.clients: dict[str, IEtcdClient] = {}

    def options(self, line: EtcdLine) -> list[str]:
        """Those of them that it knows."""
        flags = SNAPSHOTS if line.name != "3.4" else SNAPSHOTS[:1]
        prefix = "experimental-" if line.name == "3.5" else ""
        return [flags[0], *(flag.replace("--", f"--{prefix}") for flag in flags[1:])]

    def client(self, node: Node) -> IEtcdClient:
        """Of a member; that of the second is this e2d's own."""
        if node.name != "n2":
            client = self.peers.client([f"http://{node.client}"])
            assert client is not None
            return client
        if "own" not in self.clients:
            self.clients["own"] = EtcdClient(
                reactor,
                self.pool,
                node.client,
                login=Login("root", password=Secret("secret")),
                sessions=self.sessions,
            )
        return self.clients["own"]

    async def insist[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Until etcd does it: it counts who was connected five seconds ago."""
        end = reactor.seconds() + PATIENCE
        while True:
            try:
                return await call()
            except EtcdError:
                if reactor.seconds() > end:
                    raise
                await deferLater(reactor, 0.5)

    async def status(self, node: Node) -> EtcdStatus:
        """What a member says of itself, as soon as it lets e2d ask."""
        return await self.insist(self.client(node).status)

    async def promote(self, member_id: MemberID, through: Node) -> None:
        """By the leader that a member hears: only with it that works in all lines."""
        leader = (await self.client(through).status()).leader
        if leader is None:
            raise EtcdUnavailable(str(through.client), "nobody leads")
        await self.client(self.members[leader]).promote(member_id)

    async def join(self, name: str, through: Node) -> Node:
        """Another one, first as a learner, then as a voter."""
        voter = self.client(through)
        url = self.etcds.new_peer_url()
        added = await self.insist(lambda: voter.add_learner([url]))
        listed = await self.insist(voter.members)
        peers = {each.name: each.peer_urls[0] for each in listed if each.started}
        node = self.etcds.prepare(name, {**peers, name: url}, url)
        node.arguments += self.options(self.etcds.line)
        node.start()
        status = await self.status(node)
        self.assertEqual(
            (status.member_id, status.role), (added.member_id, EtcdRole.LEARNER)
        )
        await self.insist(lambda: self.promote(added.member_id, through))
        self.members[added.member_id] = node
        return node

    async def grow(self) -> None:
        """
        Those that borrowed once lend as voters, when who lent to them is gone.

        n2 and n3 join; n1, which has logged in all others, is lost; n4 joins by a
        snapshot, which has no tokens.
        """
        (first,) = self.etcds.nodes
        one = await self.status(first)
        self.members = {one.member_id: first}
        second = await self.join("n2", first)
        third = await self.join("n3", first)
        first.kill()
        own = self.client(second)
        await self.insist(lambda: own.remove(one.member_id))
        for _ in range(60):
            await self.insist(lambda: own.put(b"k", b"v", None))
        fourth = await self.join("n4", second)
        for each in (second, third, fourth):
            await self.insist(self.client(each).members)

    async def end(self, problem: object) -> object:
        """Let go of everything."""
        await self.peers.close()
        for each in self.clients.values():
            await each.close()
        self.pool.stop()
        return problem

    def test_grown(self, line: EtcdLine) -> Deferred[object]:
        """Each learner lets e2d ask it, whoever let e2d in before."""
        self.begin(line)
        (first,) = self.etcds.nodes
        plain = EtcdClient(reactor, self.pool, first.client)

        async def run() -> None:
            await self._with_users(plain)
            await self.grow()

        done = Deferred.fromCoroutine(run())
        return done.addBoth(lambda result: Deferred.fromCoroutine(self.end(result)))

    async def _with_users(self, plain: EtcdClient) -> None:
        try:
            await self.insist(lambda: plain.put(b"k", b"v", None))
        finally:
            await plain.close()
        self.etcds.etcdctl("user", "add", "root:secret")
        self.etcds.etcdctl("user", "grant-role", "root", "root")
        self.etcds.etcdctl("auth", "enable")
