"""E2db reaches real etcds: past members that fail, with TLS, and as a user."""

from __future__ import annotations

import contextlib
import gc
import os
import shutil
import socket
import threading

from e2d import e2db
from e2d.rpc import methods
from e2d.rpc.channel import open_channel
from e2d.rpc.errors import CallError
from e2d.rpc.methods import Method
from tests.harness.e2db.connecting import (
    PASSWORD,
    UserTestCase,
    failure_of,
    read_once,
    sockets_to,
)
from tests.harness.e2db.database_users import LONG_TTL, ConcurrentTestCase, in_thread
from tests.harness.e2db.databases import PATIENCE, QUICK, RawEtcd, User
from tests.harness.etcd.etcds import Etcds, Security
from tests.harness.etcd.lines import newest, on_each_line, on_newest_line
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.watching import until
from tests.options import long


def use_everything(db: e2db.Database) -> None:
    """Make each kind of call that e2db has."""
    users = db.table(User)
    with users.watch() as watch, db.lock("a"), db.lease() as lease:
        ann = users.insert(User(0, "ann"), lease=lease)
        assert watch.next(PATIENCE).row == users.where(users.age == 0).one() == ann
        renewal = db._client.call(methods.LEASE_KEEP_ALIVE, {"ID": lease.id})
        assert db._client.runtime.run(renewal).TTL > 0
    assert users.count() == 0


class EndpointTests(ConcurrentTestCase):
    """Members that don't answer."""

    def setUp(self) -> None:
        """Take a port that refuses connections."""
        super().setUp()
        self.connect()
        self.socket = socket.socket()
        self.addCleanup(self.socket.close)
        self.socket.bind(("127.0.0.1", 0))
        self.dead = f"127.0.0.1:{self.socket.getsockname()[1]}"

    def test_all_dead(self) -> None:
        """The error names the address."""
        counter = self.connect_to(self.dead, timeout=0.05).counter("a")
        self.assert_refused(e2db.Unavailable, self.dead, counter.add)

    def test_first_dead(self) -> None:
        """The next is used."""
        use_everything(self.connect_to(f"{self.dead}, http://{self.etcd.endpoint}/"))

    def test_first_frozen(self) -> None:
        """One that accepts and stays silent is passed by."""
        self.socket.listen()
        db = self.connect_to([self.dead, self.etcd.endpoint], timeout=1)
        until("an answer", lambda: not failure_of(db), PATIENCE)


class SocketTests(ConcurrentTestCase):
    """A connection keeps no socket that it does not need."""

    def test_ended_streams(self) -> None:
        """Watches and waits for a lock leave nothing behind in gRPC."""
        port = self.own_etcd(newest()).etcds.nodes[0].client.port
        with self.connect_to(self.etcd.endpoint) as db:
            use_everything(db)
            with db.lock("a"):
                self.assertRaises(e2db.LockTimeout, db.lock("a", timeout=0.1).acquire)
        until("no socket", lambda: sockets_to(port) == 0, PATIENCE)

    def test_outage(self) -> None:
        """That of a member which was left is closed, without the garbage collector."""
        node = self.own_etcd(newest()).etcds.nodes[0]
        db = self.connect_to(self.etcd.endpoint)
        self.addCleanup(node.thaw)
        self.addCleanup(gc.enable)
        gc.disable()
        read_once(db, PATIENCE)
        node.freeze()
        self.assertRaises(e2db.Unavailable, read_once, db, 0.01)
        node.thaw()
        read_once(db, PATIENCE)
        until("one socket", lambda: sockets_to(node.client.port) == 1, PATIENCE)

    def test_watch_outlasts_its_channel(self) -> None:
        """It needs no reset after a compaction. Its socket is closed after it."""
        node = self.own_etcd(newest()).etcds.nodes[0]
        db = self.connect_to(self.etcd.endpoint)
        users = db.table(User)
        self.addCleanup(node.thaw)
        with users.watch() as watch:
            self.assertEqual(users.insert(User(0, "ann")), watch.next(PATIENCE).row)
            self.etcd.compact()
            node.freeze()
            self.assertRaises(e2db.Unavailable, read_once, db, 0.01)
            node.thaw()
            users.insert(User(0, "bob"))
            self.assertIsInstance(watch.next(PATIENCE), e2db.Inserted)
        read_once(db, PATIENCE)
        # The other one is the test's own.
        until("two sockets", lambda: sockets_to(node.client.port) == 2, PATIENCE)

    def test_call_outlasts_its_channel(self) -> None:
        """A call goes on after another has made the connection leave the member."""
        node = self.own_etcd(newest()).etcds.nodes[0]
        db = self.connect_to(self.etcd.endpoint, follow_members=False)
        self.addCleanup(node.thaw)
        read_once(db, PATIENCE)
        node.freeze()
        patient = in_thread(read_once, db, PATIENCE)
        connection = db._client.connection
        until("its call", lambda: connection.users_of(connection.channel()), PATIENCE)
        self.assertRaises(e2db.Unavailable, read_once, db, 0.01)
        node.thaw()
        self.assertEqual(0, patient.result(PATIENCE).count)
        until("no socket", lambda: sockets_to(node.client.port) == 0, PATIENCE)


@on_each_line
class TlsTests(ConcurrentTestCase):
    """Certificates of both sides."""

    def serve(self, line, flags) -> tuple[str, Security]:
        """The endpoint of a member with TLS, and its certificates."""
        etcds = Etcds(line, secure=True, settings={**QUICK, **flags})
        self.addCleanup(etcds.close)
        etcds.found(1)
        (etcds.directory / "other").mkdir()
        self.other = Security.make(etcds.directory / "other")
        return str(etcds.nodes[0].client), etcds.security

    def assert_fails(self, words: str, endpoint: str, **options) -> None:
        """No call succeeds, and one that is not short of time says why."""
        db = self.connect_to(endpoint, timeout=0.1, **options)

        def says_why() -> bool:
            failure = failure_of(db)
            self.assertTrue(failure)
            return words in failure.lower()

        until(words, says_why, PATIENCE)

    def test_mutual(self, line) -> None:
        """The CA, the name and the client's certificate must all be right."""
        endpoint, own = self.serve(line, {})
        ca = {"ca_cert": own.authority.ca}
        client = {"cert_cert": own.root.cert, "cert_key": own.root.key}
        use_everything(self.connect_to(endpoint, **ca, **client))
        self.assert_fails(
            "check ca_cert", endpoint, ca_cert=self.other.authority.ca, **client
        )
        self.assert_fails("give cert_cert", endpoint, **ca)
        self.assert_fails("give ca_cert", endpoint)
        own.authority.issue("server", names=["other.example"])  # etcd reads it anew
        self.assert_fails("name", endpoint, **ca, **client)

    def test_pipes(self, line) -> None:
        """A pipe in place of any of the files is refused at once."""
        endpoint, own = self.serve(line, {})
        os.mkfifo(pipe := self.mktemp())
        files = {
            "ca_cert": own.authority.ca,
            "cert_cert": own.root.cert,
            "cert_key": own.root.key,
        }
        for name in files:
            options = files | {name: pipe}
            error = self.assertRaises(
                e2db.UsageError, e2db.connect, endpoint, **options
            )
            self.assertIn("not a regular file", str(error))

    def test_relative_paths(self, line) -> None:
        """The files are found after the program has changed its directory."""
        endpoint, own = self.serve(line, {})
        with contextlib.chdir(os.path.dirname(own.root.cert)):
            db = self.connect_to(
                endpoint,
                ca_cert=os.path.relpath(own.authority.ca),
                cert_cert=os.path.relpath(own.root.cert),
                cert_key=os.path.relpath(own.root.key),
            )
        self.assertEqual(1, db.counter("a").add())

    def test_server_only(self, line) -> None:
        """The CA is enough for an etcd that asks for no certificate."""
        flags = {"client-cert-auth": "false", "trusted-ca-file": ""}
        endpoint, own = self.serve(line, flags)
        use_everything(self.connect_to(f"https://{endpoint}", ca_cert=own.authority.ca))


@on_each_line
class UserTests(UserTestCase):
    """Etcd's users."""

    def test_rights(self, line) -> None:
        """The prefix is all that is needed, also if logins are required only later."""
        self.serve(line)
        writer = self.log_in("writer")
        use_everything(writer)
        self.enable_users()
        use_everything(writer)
        reader = self.log_in("reader")
        with reader.table(User).watch() as watch:
            ann = writer.table(User).insert(User(0, "ann"))
            self.assertEqual(ann, watch.next(PATIENCE).row)
        self.assertEqual([ann], reader.table(User).all())
        for denied in (
            reader.table(User).clear,
            reader.lock("a").acquire,
            self.log_in("writer", "wrong").counter("a").add,
            self.log_in("writer", namespace="other").counter("a").get,
            self.log_in(None, None).counter("a").get,
        ):
            self.assert_refused(e2db.Denied, "check user and password", denied)
        anonymous = self.log_in(None, None).counter("a")
        self.assert_refused(e2db.Denied, "no user", anonymous.get)

    def test_revoked_token(self, line) -> None:
        """A holder and a watch log in again. Setting a password revokes tokens."""
        self.serve(line)
        self.enable_users()
        db, root = self.log_in("writer"), self.log_in("root")._client
        change = Method("Auth", "UserChangePassword", "AuthUserChangePassword")

        def revoke() -> None:
            root.runtime.run(
                root.call(change, {"name": "writer", "password": PASSWORD})
            )

        users = db.table(User)
        with users.watch() as watch, db.lock("a", ttl=LONG_TTL):
            revoke()
            ann = users.insert(User(0, "ann"))
            revoke()
            self.assertEqual(ann, watch.next(PATIENCE).row)
            revoke()
        db.lock("a", timeout=0, ttl=LONG_TTL).acquire()
        revoke()
        db.close()
        self.log_in("writer").lock("a", timeout=0).acquire()

    @long
    def test_expired_token(self, line) -> None:
        """A lease is renewed for longer than its time to live, and than a JWT's."""
        keys = Etcds(line)
        self.addCleanup(keys.close)
        (keys.directory / "key").write_text("k" * 32)
        token = f"jwt,priv-key={keys.directory}/key,sign-method=HS256,ttl=2s"
        self.serve(line, {"auth-token": token})
        self.enable_users()
        db = self.log_in("writer")
        with db.table(User).watch() as watch, db.lock("b", ttl=4) as lock:
            watch.next(0.1)
            self.assertFalse(lock.wait_until_lost(5))
            use_everything(db)
            self.assertEqual("ann", watch.next(PATIENCE).row.email)


@on_newest_line
class SlowLoginTests(UserTestCase):
    """Etcd goes on hashing the password for a login that has timed out."""

    def test_longer_than_timeout(self, line) -> None:
        """A login gets the time that it needs, and is not repeated without end."""
        self.serve(line, {"bcrypt-cost": "14"})  # about a second
        self.etcd.call(methods.USER_ADD, name="root", password=PASSWORD)
        self.etcd.call(methods.USER_GRANT_ROLE, user="root", role="root")
        self.etcd.call(methods.AUTH_ENABLE)
        db = self.log_in("root", timeout=0.5)
        until("a login", lambda: not failure_of(db), PATIENCE)

    def test_frozen(self, line) -> None:
        """A member that hangs is not given the longer login."""
        self.serve(line)
        self.enable_users()
        db, node = self.log_in("writer"), self.etcd.etcds.nodes[0]
        self.addCleanup(node.thaw)
        node.freeze()
        for _ in range(3):
            self.assertRaises(e2db.Unavailable, read_once, db, 0.03)
        self.assertAlmostEqual(db._client.connection.login_seconds, 0.1)
        node.thaw()
        until("a login", lambda: not failure_of(db), PATIENCE)
        self.assertEqual(db._client.connection.login_seconds, 0)


@on_newest_line
class NewClusterTests(UserTestCase):
    """A restore begins another Raft log."""

    def test_token_from_the_future(self, line) -> None:
        """Etcd never answers a token whose index it has not reached."""
        self.serve(line)
        for _ in range(30):
            self.etcd.put(b"/index", b"")
        self.enable_users()
        db, node = self.log_in("writer", timeout=1), self.etcd.etcds.nodes[0]
        until("a login", lambda: not failure_of(db), PATIENCE)
        node.kill()
        shutil.rmtree(node.directory / node.name)
        node.start()
        self.etcd = RawEtcd(self.etcd.etcds)
        self.enable_users()
        until("another login", lambda: not failure_of(db), PATIENCE)


def _leads(node) -> bool:
    channel = open_channel(node.client.host, node.client.port)
    try:
        status = channel.call_blocking(methods.STATUS, {}, PATIENCE, ())
    except CallError:
        return False
    finally:
        channel.close()
    return status.leader == status.header.member_id


@long
@on_each_line
class ClusterTests(ConcurrentTestCase):
    """Three members."""

    def lose_leader(self, line, end) -> None:
        """Each write counts once, and a watch and a lock on the leader go on."""
        etcds = Etcds(line)
        self.addCleanup(etcds.close)
        etcds.found(3)
        leader = until("a leader", lambda: next(filter(_leads, etcds.nodes), None))
        nodes = sorted(etcds.nodes, key=lambda each: each is not leader)
        endpoints = [str(each.client) for each in nodes]
        db = self.connect_to(endpoints, timeout=30)
        users, done = db.table(User), threading.Event()

        def write(first: int) -> None:
            own = self.connect_to(endpoints[first:] + endpoints[:first], timeout=30)
            counter, table, count = own.counter(str(first)), own.table(User), 0
            while not done.wait(0.005):
                count += 1
                self.assertEqual(count, counter.add())
                ages.append(table.update(1, age=lambda age: age + 1).age)

        ages = [users.insert(User(1, "ann")).age]
        with users.watch() as watch, db.lock("a") as lock:
            self.addCleanup(done.set)
            writers = [in_thread(write, first) for first in range(3)]
            seen = [watch.next(PATIENCE).row.age for _ in range(50)]
            end(leader)
            until("more writes", lambda: len(ages) > 200, PATIENCE)
            done.set()
            for each in writers:
                each.result(PATIENCE)
            seen += [watch.next(PATIENCE).row.age for _ in ages[51:]]
            self.assertEqual(list(range(len(ages))), sorted(ages))
            self.assertEqual(sorted(ages)[1:], seen)
            self.assertFalse(lock.wait_until_lost(16))

    def test_killed_leader(self, line) -> None:
        """Its connections break."""
        self.lose_leader(line, lambda node: node.kill())

    def test_frozen_leader(self, line) -> None:
        """Its connections stay silent."""
        self.lose_leader(line, lambda node: node.freeze())


@long
class DaemonTests(DaemonTestCase):
    """An etcd that e2d runs."""

    def test_restart(self) -> None:
        """A connection and its lock outlast the daemon's restart."""
        node = self.serving(newest())
        db = e2db.connect(f"127.0.0.1:{node.client}", timeout=PATIENCE)
        with db, db.lock("b", ttl=LONG_TTL):
            use_everything(db)
            self.assertEqual(0, node.stop())
            node.serve()
            use_everything(db)
