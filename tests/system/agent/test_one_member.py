"""An agent beside a real etcd, and what others do to that etcd."""

import contextlib
import json
import signal

from e2d.cluster.etcd_keys import encode_lineage
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.lines import on_each_line
from tests.harness.nodes.agents import SECONDS, restore, wipe
from tests.harness.nodes.daemon import TWISTD
from tests.harness.watching import until
from tests.options import long
from tests.system.agent.cases import BOTH, BUMP, StoreCase


@long
@on_each_line
class LineTests(StoreCase):
    """On each release of etcd."""

    def test_secure(self, line) -> None:
        """Under twistd, with TLS and a password, and certificates that change."""
        (member,) = self.plain(line, secure=True)
        self.ctl("user", "add", "root:secret")
        self.ctl("user", "grant-role", "root", "root")
        self.ctl("role", "add", "app")
        self.ctl("role", "grant-permission", "app", "write", "/", "--prefix")
        self.ctl("auth", "enable")
        tls, auth = self.etcds.security, {"user": "root", "password": "secret"}
        client = {"cert": str(tls.nobody.cert), "key": str(tls.nobody.key)}
        agent = self.agent(member, etcd={"auth": auth}, certs={"client": client})
        agent.start(program=TWISTD)
        self.stored(1, agent)
        self.stored(self.put("second", "2"), agent)
        agent.wait_status("it names the role", lambda s: "'app'" in str(s["warnings"]))
        rows = {
            "disk_bytes",
            "quota_bytes",
            "etcd_descriptors",
            "ca_certificate_seconds",
        }
        agent.wait_status(
            "it measures", lambda s: rows <= {row["name"] for row in s["limits"]}
        )

        member.kill()
        agent.await_code("E2D-W49")
        type(tls).make(self.etcds.directory)  # a new CA and leaves, in the same files
        member.start()
        self.stored(self.put("third", "3"), agent)
        agent.command("snapshot", "verify")
        self.assertEqual(len(list(self.store.glob("*/0*"))), 1)
        self.assertNotIn("Traceback", agent.log())

    def test_deleted_unseen(self, line) -> None:
        """All keys are deleted and compacted while the agent is down."""
        (agent,) = self.guarded(*self.plain(line))
        agent.kill()
        before = self.ctl("get", "second")["kvs"][0]["mod_revision"]
        self.ctl("del", "--prefix", "")
        self.ctl("compact", str(self.put("after", "x")))
        agent.start()
        self.stored(self.put("after", "y"), agent)
        self.assertEqual(self.fetched(agent), {"after": "y"})
        self.assertEqual(self.fetched(agent, f"--revision={before}"), BOTH)


@long
class OthersTests(StoreCase):
    """Restores, other clusters and a full database."""

    def test_restores(self) -> None:
        """Each kind begins a generation, seen or not, and the old ones stay."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        backup, number = self.fetch(agent), 1
        for flags in ((), BUMP, ("--initial-cluster-token=new",)):
            for away in (None, signal.SIGSTOP, signal.SIGKILL):
                self.stored(self.put("lost", str(number)), agent)
                if away:
                    agent.send(away)
                restore(member, backup, *flags)
                for _ in range(30):  # beyond the revision of the old one
                    self.put("tick", "x")
                agent.send(signal.SIGCONT) if agent.alive else agent.start()
                self.await_generation(number + 1, agent)
                self.assertEqual(self.fetched(agent), {**BOTH, "tick": "last"})
                old = self.fetched(agent, f"--generation={number}")
                self.assertEqual(old["lost"], str(number))
                agent.await_code(None)
                backup, number = self.fetch(agent), number + 1

    def test_other_cluster(self) -> None:
        """It has the same ID and a higher revision. A new folder adopts it."""
        (member,) = self.plain()
        (agent,) = self.guarded(member, snapshot={"interval": "2s"})
        agent.send(signal.SIGSTOP)
        wipe(member)
        member.start()
        for _ in range(40):
            self.put("other", "x")
        agent.send(signal.SIGCONT)
        self.assertIn("clientAddr", agent.await_code("E2D-H27")["reason"])
        self.assertEqual(self.fetched(agent), BOTH)
        before = self.files()

        self.put("/.e2d/lineage", encode_lineage("f" * 16).decode())
        agent.stop()
        agent.start()
        agent.await_code("E2D-H27")
        self.assertEqual(agent.e2d("snapshot", "save").code, 1)
        agent.wait_status("some polls", lambda status: status["loop"]["turns"] > 5)
        agent.stop()
        (agent.root / "new").mkdir()
        agent.configure(snapshot={"file": f"file://{agent.root}/new/"})
        agent.start()
        self.stored(self.put("other", "y"), agent)
        self.assertEqual(self.fetched(agent), {"other": "y"})
        self.assertEqual(self.files(), before)

    def test_overwritten(self) -> None:
        """A client writes another lineage, and a key that looks like an agent's."""
        (member,) = self.plain()
        self.put("/.e2d/agents/0000000000000001", json.dumps({"fails": False}))
        (agent,) = self.guarded(member)
        self.put("/.e2d/lineage", encode_lineage("f" * 16).decode())
        until("it is put back", lambda: "put back" in agent.log())
        self.stored(self.put("second", "2"), agent)
        self.assertEqual(len(list(self.store.glob("*/0*"))), 1)

    def test_full(self) -> None:
        """Even an agent without a key goes on, and it prunes only afterwards."""
        (member,) = self.plain(quota_backend_bytes=str(4 << 20))
        none = {"last": 1, "hourly": 0, "daily": 0, "weekly": 0}
        (agent,) = self.guarded(member, snapshot={"interval": "2s", "retention": none})
        with contextlib.closing(Gateway(member.client.port)) as gateway:
            for number in range(10):
                gateway.put(f"gone/{number}", "x")
            with self.assertRaises(GatewayError):
                for _ in range(5000):
                    gateway.put("large", "x" * 100_000)
        agent.kill()
        agent.start()
        kept = set(self.store.glob("*/*/*.snap"))
        for number in range(5):
            deleted = self.ctl("del", f"gone/{number}")["header"]["revision"]
            self.stored(deleted, agent)
            agent.command("snapshot", "save")
        self.ctl("del", "large")
        deleted = self.ctl("del", "--prefix", "gone/")["header"]["revision"]
        self.stored(deleted, agent)
        agent.wait_status("it takes one", lambda status: status["snapshots"]["taken"])
        self.assertEqual(self.fetched(agent), BOTH)
        found = set(self.store.glob("*/*/*.snap"))
        self.assertLessEqual(kept, found)
        self.assertGreaterEqual(len(found - kept), 5)

        self.ctl("compact", "--physical", str(deleted))
        self.ctl("defrag")
        self.ctl("alarm", "disarm")
        self.put("third", "3")
        until("it prunes", lambda: not all(e.exists() for e in found), SECONDS, 0.5)

    def test_etcds_directory(self) -> None:
        """It is refused as ``dataDir``, and not touched."""
        (member,) = self.plain()
        data = member.directory / member.name
        done = self.agent(member, dataDir=str(data)).e2d("run")
        self.assertEqual((done.code, "holds etcd's data" in done.err), (2, True))
        self.assertEqual([each.name for each in data.iterdir()], ["member"])
