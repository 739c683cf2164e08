"""Changes of users and authentication reach the backups, and raise no alert of etcd."""

import json
import re
from collections import Counter
from urllib.request import ProxyHandler, build_opener

from tests.harness.etcd.lines import line_at_hand, number, on_each_line
from tests.harness.nodes.agents import SECONDS, AgentTestCase, restore
from tests.harness.ports import free_ports
from tests.harness.snapshots.restores import RestoreTestCase, command
from tests.harness.watching import until
from tests.options import long

LOGIN = {"auth": {"user": "root", "password": "secret"}}

_HANDLED = re.compile(
    r'^grpc_server_handled_total{grpc_code="(\w+)",grpc_method="(\w+)".* (\d+)$',
    re.MULTILINE,
)


def requests_of(port):
    """Etcd's count of requests by code and method, without the streams of watches."""
    url = f"http://127.0.0.1:{port}/metrics"
    with build_opener(ProxyHandler({})).open(url, timeout=SECONDS) as page:
        rows = _HANDLED.findall(page.read().decode())
    return Counter({(code, name): int(n) for code, name, n in rows if name != "Watch"})


def failures_during(port, action):
    """The requests that fail while an action is done three times."""
    before = requests_of(port)
    for _ in range(3):
        action()
    return {key: n for key, n in (requests_of(port) - before).items() if key[0] != "OK"}


def await_saved(store, **wanted):
    """Wait for a snapshot whose users are in a state."""

    def is_saved():
        manifests = (path.read_text() for path in store.glob("*/*/0*.json"))
        return any(wanted.items() <= json.loads(m)["auth"].items() for m in manifests)

    until(f"a snapshot has {wanted}", is_saved, SECONDS, 0.2)


class AgentCase(AgentTestCase):
    """One member that has the user root, and its agent."""

    def begin(self, line, *, secure=False, split=False):
        """:param split: whether the client port serves only gRPC, as with k3s."""
        self.metrics, http = free_ports(2)
        flags = {"listen_metrics_urls": f"http://127.0.0.1:{self.metrics}"}
        if split:
            scheme = "https" if secure else "http"
            flags["listen_client_http_urls"] = f"{scheme}://127.0.0.1:{http}"
        (self.member,) = self.plain(line, secure=secure, **flags)
        self.ctl("user", "add", "root:secret")
        self.ctl("user", "grant-role", "root", "root")
        (agent,) = self.guarded(self.member, **({} if secure else {"etcd": LOGIN}))
        return agent

    def enable(self):
        """Switch authentication on, and wait until the backups have that."""
        self.ctl("auth", "enable")
        self.login = ("--user=root:secret",)
        await_saved(self.store, enabled=True)

    def assert_quiet(self, agent):
        """No request fails while the agent looks at an etcd that is written to."""

        def look():
            key = "OK", "MemberList"
            self.stored(self.put("busy", "yes"), agent)
            enough = requests_of(self.metrics)[key] + 2
            until("it looks", lambda: requests_of(self.metrics)[key] >= enough, SECONDS)

        self.assertEqual(failures_during(self.metrics, look), {})


class WithoutMetricsTests(AgentCase):
    """etcd 3.5 as k3s runs it tells the revision of its users to nobody."""

    def test_enabled(self):
        """The status says so, and the restored etcd has authentication all the same."""
        agent = self.begin(line_at_hand("3.5"), split=True)
        self.enable()
        self.assertTrue(agent.status()["snapshots"]["users_unknown"])
        self.assertIn("users", agent.command("status", "--full"))
        self.assertEqual(requests_of(self.metrics)["OK", "AuthStatus"], 0)
        restore(self.member, self.fetch(agent))
        self.assertTrue(self.ctl("auth", "status")["enabled"])


@long
@on_each_line
class AgentTests(AgentCase):
    """No request fails, before or after ``auth enable``."""

    def check(self, agent):
        """And it is noticed."""
        self.assert_quiet(agent)
        self.enable()
        self.assert_quiet(agent)

    def test_password(self, etcd):
        """Without TLS."""
        self.check(self.begin(etcd))

    def test_certificate(self, etcd):
        """The certificate names root, so etcd refuses the agent nothing."""
        self.check(self.begin(etcd, secure=True))

    def test_without_metrics(self, etcd):
        """From 3.6 on a new user is noticed, too."""
        if number(etcd) < (3, 5):
            self.skipTest("Debian's 3.4 has no --listen-client-http-urls")
        agent = self.begin(etcd, secure=True, split=True)
        self.check(agent)
        tells = number(etcd) >= (3, 6)
        self.ctl("user", "add", "ann:a")
        if not tells:
            agent.command("snapshot", "save")
        await_saved(self.store, revision=self.ctl("auth", "status")["authRevision"])
        self.assertIsNot(agent.status()["snapshots"]["users_unknown"], tells)


@long
@on_each_line
class DaemonTests(RestoreTestCase):
    """The daemon's etcd always has metrics at its client port."""

    def test_quiet(self, etcd):
        """Neither its looks nor its snapshots try a login while none is needed."""
        _cluster, node = self.alone(line=etcd, etcd=LOGIN)
        node.ctl("user", "add", "root:secret")
        await_saved(self.store, revision=2)
        revisions = iter(range(3, 6))

        def add_role():
            revision = next(revisions)
            node.ctl("role", "add", f"role{revision}")
            await_saved(self.store, revision=revision)

        self.assertEqual(failures_during(node.client, add_role), {})
        node.ctl("auth", "enable")
        await_saved(self.store, enabled=True)
        preview = command(node, "snapshot", "restore", "--dry-run").out
        self.assertIn("Authentication stays on", preview)
