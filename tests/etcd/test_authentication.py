"""``etcd.auth.enable``: its keys, and simulated clusters that are killed halfway."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from attrs import evolve

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.steps import JoinCluster, RestartMember
from e2d.config import ConfigurationError, HostFacts, load
from e2d.config.configuration import Configuration
from e2d.etcd.authentication import Authentication
from e2d.etcd.client.access import client_tls, etcd_login
from e2d.etcd.client.session import Login
from e2d.etcd.process.command_line import EtcdSettings
from e2d.etcd.process.versions import password_refusal
from e2d.interfaces import EtcdError, EtcdRefused, IEtcdClient
from e2d.loop.act import StepRunner
from e2d.loop.observe import Observer
from e2d.model import EtcdVersion
from e2d.rpc import methods
from e2d.rpc.methods import Fields, Method
from simulation.cluster.daemon import Host
from simulation.cluster.parts import DaemonParts
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd.process import Machine
from tests.options import slow, thorough

MOMENTS = 8
"""Before and after each of the four requests that enable authentication."""

OLDER = b"$2a$04$abcdefghijklmnopqrstuu/xYojsPlQFI0Mmc7Kuy2fvogpJDyM5."
"""A hash of the password ``older``."""


CERTIFICATES = "caCert: /ca.crt\ncaKey: /ca.key\n"
PASSWORDS = f"{CERTIFICATES}certs: {{clientAuth: password}}\n"


def configured(auth: str, head: str = "") -> Configuration:
    """A checked configuration with these keys in ``etcd.auth``."""
    text = f"{head}etcd: {{auth: {{{auth}}}}}"
    return load(text, source="test", host=HostFacts(host_ip="10.0.0.9")).configuration


class KeyTests(SynchronousTestCase):
    """The two keys."""

    def test_login(self) -> None:
        """Root's file is e2d's login, unless it has another."""
        root = "rootPasswordFile: /r"
        self.assertEqual(etcd_login(configured(root)), Login("root", "/r"))
        own = configured(f"{root}, user: e2d, passwordFile: /e")
        self.assertEqual(etcd_login(own), Login("e2d", "/e"))
        self.assertIsNone(etcd_login(configured("enable: false")))

    def test_passwords_are_needed(self) -> None:
        """Root needs one, and no other user gets root's."""
        with self.assertRaisesRegex(ConfigurationError, "rootPasswordFile"):
            configured("enable: true")
        with self.assertRaisesRegex(ConfigurationError, "has no password"):
            configured("enable: true, rootPasswordFile: /r, user: e2d")

    def test_agent(self) -> None:
        """An agent does not change who can use etcd."""
        head = "kind: BackupAgent\nsnapshot: {file: 'file:///b/'}\n"
        with self.assertRaisesRegex(ConfigurationError, "enable` does not apply"):
            configured("enable: true, rootPasswordFile: /r", head)


class ClientAuthKeyTests(SynchronousTestCase):
    """``certs.clientAuth``."""

    def test_needs_authentication(self) -> None:
        """A login alone does not show that it is on."""
        with self.assertRaisesRegex(ConfigurationError, "needs `etcd.auth.enable`"):
            configured("rootPasswordFile: /r", PASSWORDS)

    def test_needs_tls(self) -> None:
        """Without it the key would promise what it does not do."""
        with self.assertRaisesRegex(ConfigurationError, "without `caCert`"):
            configured(
                "enable: true, rootPasswordFile: /r", "certs: {clientAuth: password}\n"
            )

    def test_reloaded_without_tls(self) -> None:
        """A reload cannot add TLS, so no restart of etcd would apply the key."""
        wanted = configured("enable: true, rootPasswordFile: /r", PASSWORDS)
        for node, applies in ((wanted, True), (evolve(wanted, ca_cert=None), False)):
            settings = EtcdSettings.from_configuration(node, "/data")
            self.assertIs(settings.wants_passwords_only, applies)

    def test_client_without_certificate(self) -> None:
        """The commands on a client's machine need one only if etcd does."""
        keys = "enable: true, rootPasswordFile: /r"
        for head, wanted in ((PASSWORDS, None), (CERTIFICATES, "/peer.crt")):
            tls = client_tls(configured(keys, head))
            self.assertEqual(tls.client_certificate()[0], wanted)

    def test_releases(self) -> None:
        """Only those that check every login may go without certificates."""
        for safe in ((3, 5, 36), (3, 6, 9), (3, 7, 0)):
            self.assertIsNone(password_refusal(EtcdVersion(*safe)))
        for unsafe in ((3, 4, 45), (3, 5, 35), (3, 6, 8)):
            self.assertIn("without a password", password_refusal(EtcdVersion(*unsafe)))


class OwnUserTests(SynchronousTestCase):
    """``etcd.auth.user`` gets the role root only if e2d has created it."""

    def setUp(self) -> None:
        """Begin without users and roles."""
        password = Path(self.mktemp()).absolute()
        password.write_text("secret")
        self.configuration = configured(
            f"enable: true, rootPasswordFile: {password}, user: e2d, password: own"
        )
        self.users: dict[str, list[str]] = {}
        self.roles: set[str] = set()
        self.hash_seconds = 0
        self.entries: dict[str, bytes] = {}

    def enable(self, lost: Method | None = None) -> Deferred[None]:
        """Make an attempt, in which the answer to a request about e2d may be lost."""

        async def call(
            method: Method, fields: Fields, seconds: float | None = None
        ) -> object:
            is_late = method is methods.USER_ADD and self.hash_seconds > (seconds or 5)
            match method:
                case methods.USER_GET:
                    return SimpleNamespace(roles=self.users[fields["name"]])
                case methods.USER_ADD:
                    self.users.setdefault(fields["name"], [])
                case methods.USER_GRANT_ROLE:
                    self.users[fields["user"]].append(fields["role"])
                case methods.ROLE_ADD:
                    self.roles.add(fields["name"])
                case methods.ROLE_DELETE:
                    self.roles.remove(fields["role"])
            if is_late or (method is lost and "e2d" in str(fields)):
                raise EtcdError("no answer")
            return SimpleNamespace(users=self.users, roles=self.roles)

        authentication = Authentication(
            configuration=lambda: self.configuration,
            call=call,
            is_on=lambda: False,
            read_user=self.entries.get,
            run_in_pool=maybeDeferred,
        )
        return Deferred.fromCoroutine(authentication.enable())

    def test_existing(self) -> None:
        """An operator's user without a role is refused, and stays as it is."""
        self.users["e2d"] = []
        failure = self.failureResultOf(self.enable(), EtcdError)
        self.assertIn("without the role root", str(failure.value))
        self.assertEqual((self.users["e2d"], self.roles), ([], set()))

    def test_added_meanwhile(self) -> None:
        """A user with another password, which the last observation missed, counts."""
        self.users["e2d"] = ["root"]
        self.entries["e2d"] = b"\n\x03e2d\x12<" + OLDER
        failure = self.failureResultOf(self.enable(), EtcdError)
        self.assertIn("its password is not the one", str(failure.value))

    def test_slow_hashing(self) -> None:
        """Adding a user may take longer than other requests."""
        self.hash_seconds = 20
        self.successResultOf(self.enable())

    def test_interrupted(self) -> None:
        """A later attempt finishes the user, and leaves no role behind."""
        for lost in (methods.ROLE_ADD, methods.USER_ADD, methods.USER_GRANT_ROLE):
            self.failureResultOf(self.enable(lost), EtcdError)
        self.successResultOf(self.enable())
        self.assertEqual((self.users["e2d"], self.roles), (["root"], set()))


def stored(machine: Machine, key: bytes) -> bytes | None:
    """A value on a machine's disk."""
    data = machine.mount.disk.etcd
    item = data and data.node.replica.store.get(key)
    return item.value if item else None


def runs_passwords_only(machine: Machine) -> bool:
    """Whether an etcd runs there that asks for no certificate."""
    return bool(machine.process and machine.process._start.passwords_only)


async def answer(client: IEtcdClient, method: Method, fields: Fields) -> object:
    """Etcd's users as keys, so that the simulated Raft replicates them."""
    name = (fields.get("name") or fields.get("user") or "").encode()
    if method is methods.USER_GET:
        role = await client.get(b"role/" + name)
        return SimpleNamespace(roles=[role.value.decode()] if role else [])
    if method is methods.USER_GRANT_ROLE:
        return await client.put(b"role/" + name, fields["role"].encode(), None)
    if method is methods.AUTH_ENABLE:
        return await client.put(b"auth", b"on", None)
    if await client.get(b"password/" + name):
        raise EtcdRefused("FAILED_PRECONDITION", "etcdserver: user name already exists")
    return await client.put(b"password/" + name, fields["password"].encode(), None)


class OpensAtRestart(StepRunner):
    """A mutant that keeps clients out only at etcd's first start."""

    async def _restart_member(self, step: RestartMember) -> None:
        await super()._restart_member(evolve(step, quarantined=False))


class ClusterCase(SynchronousTestCase):
    """Runs simulated daemons with the real `Authentication`."""

    def setUp(self) -> None:
        """Write root's password."""
        self.password = Path(self.mktemp()).absolute()
        self.password.write_text("secret\r\n")
        self.keys = f"enable: true, rootPasswordFile: {self.password}"
        self.configuration = configured(self.keys)
        self.at_moment: Callable[[], None] = lambda: None
        self.entries: dict[str, bytes] = {}

    def configuration_of(self, _machine: Machine) -> Configuration:
        """The same for all."""
        return self.configuration

    def authentication(self, parts: dict[str, Any]) -> Authentication:
        """The real class, on a simulated daemon's client and disk."""

        async def call(method: Method, fields: Fields, *_seconds: object) -> object:
            self.at_moment()
            reply = await answer(parts["client"], method, fields)
            self.at_moment()
            return reply

        configuration = partial(self.configuration_of, parts["server"]._machine)
        return Authentication(
            configuration=configuration,
            allows_passwords_only=lambda: configuration().certs.wants_passwords_only,
            call=call,
            is_on=lambda: bool(stored(parts["server"]._machine, b"auth")),
            read_user=self.entries.get,
            run_in_pool=maybeDeferred,
        )

    def start(self, size: int, seed: int = 1, runner: Any = StepRunner) -> Host:  # noqa: ANN401 - a class
        """Start a cluster's daemons, and return its first host."""
        parts: dict[str, Any] = {
            "observer": lambda **p: Observer(
                **p,
                auth=self.authentication(p).observe,
                runs_passwords_only=partial(runs_passwords_only, p["server"]._machine),
            ),
            "step_runner": lambda **p: runner(
                **p, enable_auth=self.authentication(p).enable
            ),
        }
        self.simulation = ClusterSimulation(seed, size, DaemonParts(**parts))
        self.simulation.latency = 0.05  # or all requests would share one moment
        self.addCleanup(self.simulation.end)
        self.simulation.watches.append(self.check)
        for host in self.simulation.hosts:
            self.simulation.start(host)
        return self.simulation.hosts[0]

    def open_machines(self) -> list[Machine]:
        """The machines whose etcd answers clients."""
        machines = (host.machine for host in self.simulation.hosts)
        return [
            each
            for each in machines
            if each.process and each.process.serving and not each.process.quarantined
        ]

    def check(self) -> None:
        """Every open member has authentication on."""
        for machine in self.open_machines():
            self.assertTrue(stored(machine, b"auth"), "open without a login")

    def assert_opens(self, password: bytes = b"secret") -> None:
        """Soon all members serve, and root has this password."""
        self.simulation.run(60)
        roots = [
            (stored(each, b"password/root"), stored(each, b"role/root"))
            for each in self.open_machines()
        ]
        self.assertEqual(roots, [(password, b"root")] * self.simulation.size)

    def assert_closed(self, words: str) -> None:
        """No member serves, and the log says why."""
        self.simulation.run(60)
        self.assertEqual(self.open_machines(), [])
        self.assertIn(words, "\n".join(self.simulation.lines))

    def kill_at(self, moment: int, *, with_etcd: bool) -> None:
        """Kill all daemons at one of `MOMENTS`, and see the cluster open after all."""
        passed: list[None] = []

        def count() -> None:
            passed.append(None)
            for host in self.simulation.hosts if len(passed) == moment + 1 else ():
                self.simulation.kill(host)
                if with_etcd:
                    self.simulation.world.kill(host.machine.name)
                self.simulation.start_later(host)

        self.at_moment = count
        self.assert_opens()
        self.assertGreater(len(passed), moment)

    def kill_at_each_moment(self, size: int) -> None:
        """Kill e2d alone, and with its etcd."""
        for moment in range(MOMENTS):
            for with_etcd in (False, True):
                self.start(size, seed=moment)
                self.kill_at(moment, with_etcd=with_etcd)


class ClusterTests(ClusterCase):
    """At no moment is a member open to clients without authentication."""

    @slow
    def test_one_killed(self) -> None:
        """A single node finishes after a kill at any request."""
        self.kill_at_each_moment(1)

    @thorough
    def test_three_killed(self) -> None:
        """So do three."""
        self.kill_at_each_moment(3)

    @slow
    def test_mutant(self) -> None:
        """These tests notice an etcd that is open after a crash."""
        self.start(1, runner=OpensAtRestart)
        with self.assertRaisesRegex(self.failureException, "open without a login"):
            self.kill_at(1, with_etcd=True)

    @slow
    def test_unusable_password(self) -> None:
        """Etcd stays closed until the password can be used."""
        self.password.unlink()
        self.start(1)
        self.assert_closed("No such file")
        self.password.write_text("\nsecret")
        self.assert_closed("is empty")
        self.password.write_text("x" * 73)
        self.assert_closed("longer than 72")
        self.password.write_text("secret")
        self.configuration = configured(f"{self.keys}, password: another")
        self.assert_closed("two different passwords")
        self.configuration = configured(self.keys)
        self.assert_opens()

    @slow
    def test_existing_user(self) -> None:
        """A user keeps its rights and its password, which e2d must know."""
        self.password.unlink()
        machine = self.start(1).machine
        self.assert_closed("No such file")
        put = partial(maybeDeferred, self.simulation.world.client(machine.name).put)
        put(b"password/root", b"older", None)
        put(b"role/root", b"reader", None)
        self.password.write_text("secret")
        self.assert_closed("without the role root")
        self.entries["root"] = b"\n\x04root"  # without a password
        put(b"role/root", b"root", None)
        self.assert_closed(f"not the one in {self.password}")
        self.entries["root"] += b"\x12<" + OLDER
        self.assert_closed(f"not the one in {self.password}")
        self.password.write_text("older")
        self.assert_opens(b"older")


class TrustsAnyInvitation(StepRunner):
    """A mutant that takes the cluster's authentication for granted."""

    async def _join_cluster(self, step: JoinCluster) -> None:
        await super()._join_cluster(evolve(step, passwords_only=True))


class PasswordsOnlyTests(ClusterCase):
    """No etcd serves without asking for either a certificate or a password."""

    def setUp(self) -> None:
        """Clients need only a password."""
        super().setUp()
        self.configuration = configured(self.keys, PASSWORDS)
        self.exceptions: dict[str, Configuration] = {}
        self.fewest_open = 3

    def configuration_of(self, machine: Machine) -> Configuration:
        """That of `exceptions`, if any."""
        return self.exceptions.get(machine.name, self.configuration)

    def check(self) -> None:
        """That holds in a quarantine, too."""
        self.fewest_open = min(self.fewest_open, len(self.open_machines()))
        for machine in (host.machine for host in self.simulation.hosts):
            if runs_passwords_only(machine) and machine.process.serving:
                self.assertTrue(stored(machine, b"auth"), "open to anybody")

    def assert_all(self, *, without_certificates: bool) -> None:
        """Soon all members serve in this way."""
        self.assert_opens()
        ways = {runs_passwords_only(machine) for machine in self.open_machines()}
        self.assertEqual(ways, {without_certificates})

    def replace_last(self) -> None:
        """Replace the last host by an empty one."""
        host = self.simulation.hosts[-1]
        self.simulation.kill(host)
        self.simulation.world.replace_machine(host.machine.name)
        self.simulation.start(host)
        self.simulation.run(120)

    @slow
    def test_killed(self) -> None:
        """A node is killed at any request that enables authentication."""
        self.kill_at_each_moment(1)
        self.assert_all(without_certificates=True)

    @slow
    def test_switch(self) -> None:
        """The members restart one at a time, in both directions."""
        self.start(3)
        self.assert_all(without_certificates=True)
        self.fewest_open = 3
        for head in (CERTIFICATES, PASSWORDS):
            self.configuration = configured(self.keys, head)
            self.assert_all(without_certificates=head is PASSWORDS)
        self.assertEqual(self.fewest_open, 2)

    @slow
    def test_joins(self) -> None:
        """A new member needs no second start."""
        self.start(3)
        self.assert_opens()
        self.replace_last()
        self.assert_all(without_certificates=True)
        self.assertNotIn("clientAuth", "\n".join(self.simulation.lines))

    def join_without_authentication(self, runner: Any) -> Machine:  # noqa: ANN401 - a class
        """Only a replacement has the keys."""
        wanted = self.configuration
        self.configuration = configured("enable: false", CERTIFICATES)
        self.start(3, runner=runner)
        self.simulation.run(60)
        machine = self.simulation.hosts[-1].machine
        self.exceptions[machine.name] = wanted
        self.replace_last()
        return machine

    @slow
    def test_joins_without_authentication(self) -> None:
        """It asks for certificates until it has enabled authentication."""
        self.assertTrue(
            runs_passwords_only(self.join_without_authentication(StepRunner))
        )

    @slow
    def test_mutant(self) -> None:
        """These tests notice a member that does not."""
        with self.assertRaisesRegex(self.failureException, "open to anybody"):
            self.join_without_authentication(TrustsAnyInvitation)

    @slow
    def test_disabled(self) -> None:
        """If root disables authentication, etcd closes until it can be enabled."""
        machine = self.start(1).machine
        self.assert_all(without_certificates=True)
        self.simulation.watches.remove(self.check)
        self.password.unlink()
        maybeDeferred(self.simulation.world.client(machine.name).delete, b"auth", None)
        self.assert_closed("authentication was disabled")
        self.simulation.watches.append(self.check)
        self.password.write_text("secret")
        self.assert_all(without_certificates=True)
