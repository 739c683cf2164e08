"""An agent with a wrong setup, or with two faults at once."""

import json
import shutil
import subprocess
from base64 import b64decode
from datetime import UTC, datetime, timedelta

from tests.harness.children import dying_with_parent
from tests.harness.clients.load import Gateway
from tests.harness.nodes.agents import SECONDS, AgentTestCase, grpc_has_openssl, wipe
from tests.harness.ports import free_ports
from tests.harness.stores.s3_proxy import FaultyProxy, hang
from tests.harness.stores.s3_server import CREDENTIALS, shared_s3
from tests.harness.watching import until
from tests.options import long


def await_words(agent, words):
    """Wait until its status has them, and return that."""
    return agent.wait_status(f"it says {words!r}", lambda s: words in str(s), SECONDS)


@long
class SetupTests(AgentTestCase):
    """The status names the mistake."""

    def test_two_stores(self) -> None:
        """A standby does not vouch for a copy of the store that nobody writes to."""
        (member,) = self.plain()
        self.guarded(member)
        copy = shutil.copytree(self.store, self.store.with_name("copy"))
        right = self.agent(member)
        wrong = self.agent(member, snapshot={"file": f"file://{copy}/"})
        right.start()
        right.await_code(None)
        wrong.start()
        status = await_words(wrong, "writes to another store")
        self.assertFalse(status["ready"])
        self.assertIsNone(status["snapshots"]["loss_seconds"])
        self.assertTrue(right.status()["ready"])

    def test_two_passphrases(self) -> None:
        """The standby is at risk, with an event, until it has the writer's."""
        (member,) = self.plain()
        one, two = (self.etcds.directory / each for each in ("one", "two"))
        for each in (one, two):
            each.write_text(each.name * 10)
        self.guarded(member, snapshot={"encryption": True, "passphraseFile": str(one)})
        keys = {"encryption": True, "passphraseFile": str(two)}
        standby = self.agent(member, snapshot=keys)
        standby.start()
        self.assertFalse(await_words(standby, "keys do not open")["ready"])
        until("an event", lambda: "do not open" in standby.get("/events")[1], SECONDS)
        shutil.copy(one, two)
        standby.wait_status("it ends", lambda s: "do not open" not in str(s), SECONDS)

    def test_one_encrypts(self) -> None:
        """The older agent gives way, and waits while the other is stopped."""
        (member,) = self.plain()
        phrase = self.etcds.directory / "phrase"
        phrase.write_text("the same passphrase for both agents")
        keys = {"passphraseFile": str(phrase)}
        (clear,) = self.guarded(member, snapshot=keys)
        sealing = self.agent(member, snapshot=keys | {"encryption": True})
        sealing.start()
        until("it encrypts", self.last_is_encrypted, SECONDS)
        self.stored(self.put("third", "3"), sealing)
        self.assertFalse(sealing.status()["agent"]["failing"])
        sealing.stop()
        await_words(clear, "no backups are written")
        revision = self.put("fourth", "4")
        sealing.start()
        self.stored(revision, sealing)
        self.assertTrue(self.last_is_encrypted())

    def last_is_encrypted(self) -> bool:
        """What etcd's record of the last snapshot says."""
        (item,) = self.ctl("get", "/.e2d/snapshot")["kvs"]
        return json.loads(b64decode(item["value"]))["encrypted"]

    def test_unreadable_passphrase(self) -> None:
        """A standby is at risk until its file is back."""
        (member,) = self.plain()
        one, two = (self.etcds.directory / each for each in ("one", "two"))
        for each in (one, two):
            each.write_text("the same passphrase for both agents")
        self.guarded(member, snapshot={"encryption": True, "passphraseFile": str(one)})
        keys = {"encryption": True, "passphraseFile": str(two)}
        standby = self.agent(member, snapshot=keys)
        standby.start()
        standby.wait_status("it is current", lambda s: s["ready"], SECONDS)
        two.unlink()
        self.assertFalse(await_words(standby, "could not read this key")["ready"])
        shutil.copy(one, two)
        standby.wait_status("it is current", lambda s: s["ready"], SECONDS)

    def test_emptied_store(self) -> None:
        """Backups begin again, but not without a word."""
        (agent,) = self.guarded(*self.plain(), snapshot={"interval": "2s"})
        agent.stop()
        shutil.rmtree(self.store)
        self.store.mkdir()
        agent.start()
        until("it warns", lambda: "none of this cluster's earlier" in agent.log())

    def test_expired(self) -> None:
        """The open connection would hide it until etcd restarts."""
        (agent,) = self.guarded(*self.plain(secure=True))
        long_ago = datetime.now(UTC) - timedelta(days=5000)  # noqa: TID251 - real etcd
        self.etcds.security.authority.issue(
            "root", since=long_ago, until=long_ago + timedelta(1)
        )
        await_words(agent, "expired")
        self.assertNotIn("e2d certs", agent.command("status", "--full"))

    def test_auto_tls(self) -> None:
        """The agent asks for TLS. Then it works, or names the key that gRPC refuses."""
        (member,) = self.plain()
        member.kill()
        urls = (f"http://{member.client}", f"https://{member.client}")
        member.arguments = [word.replace(*urls) for word in member.arguments]
        member.arguments.append("--auto-tls")
        member.start()
        plain = self.agent(member)
        plain.start()
        await_words(plain, "expect TLS")
        own = member.directory / member.name / "fixtures/client/cert.pem"
        agent = self.agent(member, caCert=str(own))
        agent.start()
        if grpc_has_openssl():
            agent.await_code(None)
            agent.command("snapshot", "save")
            return
        self.assertIn("--cert-file", await_words(agent, "P-521")["plan"]["remedy"])
        self.assertRegex(agent.e2d("snapshot", "save").err, "P-521.*--cert-file")

    def test_lesser_role(self) -> None:
        """A user who may write all keys is told which role a snapshot needs."""
        (member,) = self.plain()
        self.ctl("role", "add", "writer")
        self.ctl("role", "grant-permission", "writer", "readwrite", "--prefix", "")
        for name in ("root", "writer"):
            self.ctl("user", "add", f"{name}:secret")
            self.ctl("user", "grant-role", name, name)
        self.ctl("auth", "enable")
        login = {"user": "writer", "password": "secret"}
        agent = self.agent(member, etcd={"auth": login})
        agent.start()
        await_words(agent, "permission denied")
        self.assertIn("role root", str(agent.status()))
        self.assertIn("role root", agent.e2d("snapshot", "save").err)

    def test_proxy(self) -> None:
        """The gRPC proxy of etcd spreads the calls of one connection."""
        members = self.plain(size=3)
        address = f"127.0.0.1:{free_ports(1)[0]}"
        command = [self.etcds.line.binary("etcd"), "grpc-proxy", "start"]
        command += [f"--endpoints={','.join(str(each.client) for each in members)}"]
        command += [f"--listen-addr={address}", f"--advertise-client-url={address}"]
        proxy = subprocess.Popen(
            dying_with_parent(command), cwd=self.store.parent, stderr=subprocess.DEVNULL
        )
        self.addCleanup(proxy.wait)
        self.addCleanup(proxy.kill)
        agent = self.agent(members[0], clientAddr=address)
        agent.start()
        agent.await_code("E2D-H28")
        self.assertEqual(list(self.store.iterdir()), [])


@long
class TogetherTests(AgentTestCase):
    """Two faults."""

    def test_wipe_and_late_mount(self) -> None:
        """The agent has adopted a wiped etcd when the old backups appear."""
        (member,) = self.plain()
        (agent,) = self.guarded(member, snapshot={"interval": "3s"})
        agent.stop()
        wipe(member)
        member.start()
        real = self.store.rename(self.store.with_name("real"))
        self.store.mkdir()
        agent.start()
        self.stored(self.put("other", "x"), agent)
        self.store.rename(self.store.with_name("below"))
        real.rename(self.store)
        self.put("other", "y")
        agent.await_code("E2D-H27")
        agent.stop()
        agent.start()
        agent.await_code("E2D-H27")
        self.assertEqual(agent.e2d("snapshot", "prune", "--yes").code, 1)
        self.assertEqual(self.fetched(agent), {"first": "1", "second": "2"})

    def test_full_and_deleted(self) -> None:
        """The lineage key cannot be put back, and the agent is new."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        agent.kill()
        gateway = Gateway(member.client.port)
        self.addCleanup(gateway.close)
        own = gateway.call("/v3/maintenance/status")["leader"]
        alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": own}
        gateway.call("/v3/maintenance/alarm", **alarm)
        self.ctl("del", "--prefix", "/")
        agent.start()
        self.stored(1, agent)
        self.stored(self.ctl("del", "second")["header"]["revision"], agent)
        self.assertEqual(self.fetched(agent), {"first": "1"})

    def test_hang_and_restart(self) -> None:
        """The spool goes on while the store hangs."""
        (member,), server = self.plain(), shared_s3()
        proxy = FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)
        s3 = {**server.keys(), "endpoint": proxy.endpoint}
        agent = self.agent(
            member, snapshot={"file": f"s3://{server.bucket()}/b/", "s3": s3}
        )
        agent.start(env=CREDENTIALS)
        self.stored(1, agent)
        self.stored(self.put("second", "2"), agent)
        proxy.otherwise = hang
        member.kill()
        turns = await_words(agent, "E2D-W49")["loop"]["turns"]
        agent.wait_status("it polls", lambda s: s["loop"]["turns"] > turns + 1)
        member.start()
        revision = self.put("third", "3")

        def is_spooled():
            names = (each.name for each in agent.data.glob("e2d/changes/*"))
            return any(int(each.partition("-")[2]) >= revision for each in names)

        until("it is spooled", is_spooled)

    def test_undo_and_small_quota(self) -> None:
        """The quota is etcd's own, of which the configuration says nothing."""
        (member,) = self.plain(quota_backend_bytes=str(16 << 20))
        (agent,) = self.guarded(member)
        gateway = Gateway(member.client.port)
        self.addCleanup(gateway.close)
        for number in range(100):
            good = gateway.put(f"large/{number}", "x" * 100_000)
        self.ctl("del", "--prefix", "large/")
        words = ("--prefix=large/", f"--revision={good}", "--yes")
        self.assertIn("quota of 16", agent.e2d("keys", "restore", *words).err)
        gateway.put("small", "x")

    def test_revoked_and_deleted(self) -> None:
        """The agent grants its leases again."""
        (agent,) = self.guarded(*self.plain())

        def leases():
            return self.etcds.etcdctl("lease", "list").splitlines()[1:]

        for each in leases():
            self.ctl("lease", "revoke", each)
        until("both are back", lambda: len(leases()) == 2, SECONDS, 0.5)
        self.stored(self.ctl("del", "--prefix", "")["header"]["revision"], agent)
