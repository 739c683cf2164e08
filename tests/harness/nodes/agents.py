"""Backup agents beside etcds that the test runs."""

import contextlib
import json
import re
import shutil
import subprocess
from base64 import b64decode
from importlib.util import find_spec
from pathlib import Path
from uuid import uuid4

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.etcds import Etcds
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.watching import until
from tests.options import scaled

SECONDS = scaled(120)


class Agent(Daemon):
    """An agent beside one member."""

    def __init__(self, etcds, member, **keys) -> None:
        super().__init__(etcds.line)
        self.member, self.client = member, member.client.port
        self.configure(
            kind="BackupAgent",
            clientAddr=str(member.client),
            overrideName=f"agent-{member.name}",
            peerAddr=None,
            unsafeNoFsync=None,
        )
        if (tls := etcds.security) is not None:
            client = {"cert": str(tls.root.cert), "key": str(tls.root.key)}
            self.configure(caCert=str(tls.authority.ca), certs={"client": client})
        self.configure(**keys)

    def command(self, *words):
        """What a command prints, which must succeed."""
        done = self.e2d(*words)
        assert done.code == 0, done
        return done.out

    def stored_revision(self):
        """How far it says that its log is; 0 if it writes none."""
        code, body = self.get("/status")
        changes = json.loads(body)["snapshots"]["changes"] if code else {}
        return changes.get("revision") or 0

    def await_code(self, code):
        """Wait for a plan, and return it."""

        def has_it(status):
            return status["plan"]["kind"] != "acting" and status["plan"]["code"] == code

        return self.wait_status(f"the code is {code}", has_it, SECONDS)["plan"]


class AgentTestCase(DaemonTestCase):
    """One plain cluster in `etcds`, and a directory as `store`."""

    timeout = 1200

    def plain(self, line=None, size=1, *, secure=False, **flags):
        """Start the cluster, and return its members."""
        settings = {key.replace("_", "-"): value for key, value in flags.items()}
        self.etcds = Etcds(line or newest(), secure, settings=settings)
        self.addCleanup(self.etcds.close)
        self.store = self.etcds.directory / "store"
        self.store.mkdir()
        self.login = ()
        self.etcds.found(size)
        self.put("first", "1")
        return list(self.etcds.nodes)

    def agent(self, member, *, snapshot=None, **keys):
        """An agent that was not started yet."""
        snapshot = {"file": f"file://{self.store}/", **(snapshot or {})}
        agent = Agent(self.etcds, member, snapshot=snapshot, **keys)
        self.addCleanup(self._end, agent)
        return agent

    def guarded(self, *members, **keys):
        """An agent beside each, once the store has a snapshot and a change."""
        agents = [self.agent(each, **keys) for each in members]
        for each in agents:
            each.start()
        for each in agents:
            each.await_code(None)
        self.stored(1, *agents)
        self.stored(self.put("second", "2"), *agents)
        return agents

    def ctl(self, *words):
        """Run etcdctl until it succeeds, and return its JSON."""

        def attempt():
            with contextlib.suppress(subprocess.CalledProcessError):
                return [self.etcds.etcdctl(*self.login, "-w", "json", *words)]
            return None

        (out,) = until(f"etcdctl {words[0]} succeeds", attempt, SECONDS, 0.2)
        return json.loads(out) if out.startswith(("{", "[")) else out

    def put(self, key, value):
        """Write, and return the revision."""
        return self.ctl("put", key, value)["header"]["revision"]

    def stored(self, revision, *agents):
        """Wait until an agent says that the store has a revision, and return it."""
        return until(
            f"revision {revision} is stored",
            lambda: next((e for e in agents if e.stored_revision() >= revision), None),
            SECONDS,
            0.2,
        )

    def fetch(self, agent, *words):
        """The path of a fetched state."""
        path = self.etcds.directory / f"{uuid4()}.db"
        agent.command("snapshot", "fetch", "--output", str(path), *words)
        return path

    def fetched(self, agent, *words):
        """The users' keys of a fetched state, as another etcd serves them."""
        with contextlib.closing(Etcds(self.etcds.line)) as other:
            url = other.new_peer_url()
            member = other.prepare("n1", {"n1": url}, url, "new")
            restore(member, self.fetch(agent, *words))
            return keys_of(member)


def keys_of(member):
    """The keys from ``a`` on, once the member serves."""

    def read():
        gateway = Gateway(member.client.port)
        with contextlib.closing(gateway), contextlib.suppress(GatewayError):
            return gateway.call("/v3/kv/range", key="YQ==", range_end="AA==")
        return None

    found = until("etcd serves", read, SECONDS, 0.2).get("kvs", [])
    return {b64decode(e["key"]).decode(): b64decode(e["value"]).decode() for e in found}


def grpc_has_openssl():
    """Whether gRPC links OpenSSL, as Debian's does. PyPI's has BoringSSL built in."""
    return b"libssl.so" in Path(find_spec("grpc._cython.cygrpc").origin).read_bytes()


def swap_in(printed):
    """The one command of several lines in the steps of a restore."""
    return re.search(r"(^  .* &&\n)+.*", printed, re.MULTILINE)[0]


def wipe(member) -> None:
    """Kill it, and delete its data."""
    member.kill()
    shutil.rmtree(member.directory / member.name, ignore_errors=True)


def restore(member, path, *flags) -> None:
    """Restore it with etcd's own tool, and start it."""
    wipe(member)
    own = ("--name", "--data-dir", "--initial-adv", "--initial-cluster=")
    same = [e for e in member.arguments if e.startswith(own) or "-token" in e]
    tool = member.line.binary("etcdctl" if member.line.name == "3.4" else "etcdutl")
    command = [tool, "snapshot", "restore", str(path), *same, *flags]
    subprocess.run(command, check=True, capture_output=True, timeout=SECONDS)
    member.start()
