"""Drills beside an etcd that e2d does not run, by the agent and by hand."""

from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import line_at_hand, on_each_line
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.snapshots.drills import ONCE, passed
from tests.options import long, scaled

BY_HAND = ("snapshot", "verify", "--drill")


class Case(AgentTestCase):
    """Runs drills."""

    def enable_auth(self) -> None:
        """The user ``backup`` has the role root."""
        for user in ("root", "backup"):
            self.ctl("user", "add", f"{user}:secret")
            self.ctl("user", "grant-role", user, "root")
        self.ctl("auth", "enable")
        self.login = ("--user=root:secret",)

    def client_only(self):
        """``certs`` for that user, which no server could use."""
        leaf = self.etcds.security.authority.issue(
            "backup", names=(), usages=[ExtendedKeyUsageOID.CLIENT_AUTH]
        )
        return {"client": {"cert": str(leaf.cert), "key": str(leaf.key)}}

    def drills(self, member, **keys) -> None:
        """A drill passes in the agent and by hand, and leaves etcd's keys alone."""
        (agent,) = self.guarded(member, snapshot={"drill": ONCE}, **keys)
        self.assertIsNone(passed(agent)["skipped"])
        self.assertRegex(agent.command(*BY_HAND), "test restore passed.*quota were not")
        self.assertNotIn("kvs", self.ctl("get", "/_e2d/", "--prefix"))
        self.assertFalse((agent.data / "e2d/drill").exists())


class ClientCertificateTests(Case):
    """As under kubeadm."""

    def test_passes(self) -> None:
        """A drill needs no server certificate."""
        (member,) = self.plain(secure=True)
        agent = self.agent(member, certs=self.client_only(), snapshot={"drill": ONCE})
        agent.start()
        version = passed(agent)["verified"]["version"]
        self.assertRegex(agent.command("snapshot", "drills"), f"passed +{version} +e2d")


@long
@on_each_line
class AccessTests(Case):
    """However the agent gets into its etcd."""

    def test_certificate_name(self, etcd) -> None:
        """Its certificate names its user."""
        (member,) = self.plain(etcd, secure=True)
        self.enable_auth()
        self.drills(member, certs=self.client_only())

    def test_password(self, etcd) -> None:
        """It has a password, and no TLS."""
        (member,) = self.plain(etcd)
        self.enable_auth()
        (path := self.etcds.directory / "password").write_text("secret")
        auth = {"user": "backup", "passwordFile": str(path)}
        self.drills(member, etcd={"binary": etcd.binary("etcd"), "auth": auth})

    def test_newer_etcd(self, etcd) -> None:
        """It needs nothing, and the newest etcd restores compacted data of any line."""
        (member,) = self.plain(etcd)
        self.ctl("compact", str(self.ctl("del", "first")["header"]["revision"]))
        self.drills(member, etcd={"binary": line_at_hand("3.7").binary("etcd")})


@long
class OtherFlagsTests(Case):
    """The agent does not know how its etcd was started."""

    def test_above_the_default_quota(self) -> None:
        """Over 2 GiB pass, in values that etcd refuses by default."""
        (member,) = self.plain(
            quota_backend_bytes=str(4 << 30),
            max_request_bytes="10000000",
            snapshot_count="20",
        )
        gateway = Gateway(member.client.port)
        self.addCleanup(gateway.close)
        for number in range(1100):
            gateway.put(f"large/{number:04}", "x" * 2_000_000)
        agent = self.agent(member, snapshot={"drill": ONCE})
        agent.start()
        passed(agent)


@long
class NoEtcdTests(Case):
    """This machine cannot restore the data."""

    def setUp(self) -> None:
        """The cluster runs etcd 3.7."""
        (self.member,) = self.plain(line_at_hand("3.7"))

    def drill_with(self, agent, field):
        """The status of drills, once a field is set."""
        status = agent.wait_status(
            field, lambda s: s["snapshots"]["drill"][field], scaled(90)
        )
        return status["snapshots"]["drill"]

    def skips(self, binary, words):
        """The agent and the command say how to get a drill; returns the agent."""
        often = {"drill": {"delay": "1s", "interval": "3s"}}
        (agent,) = self.guarded(self.member, snapshot=often, etcd={"binary": binary})
        drill, done = self.drill_with(agent, "skipped"), agent.e2d(*BY_HAND)
        self.assertEqual((drill["problem"], drill["verified"]), (None, None))
        self.assertEqual(done.code, 1)
        for said in (drill["skipped"], done.err):
            self.assertRegex(said, f"no drill runs.*{words}.*unpack 3.7.*etcd.binary")
            self.assertNotIn("apt install", said)
        return agent

    def test_too_old(self) -> None:
        """An older etcd is no failure."""
        self.skips(line_at_hand("3.5").binary("etcd"), "only etcd 3.5")

    def test_none_and_a_damaged_log(self) -> None:
        """Damage is found without any etcd."""
        agent = self.skips(str(self.etcds.directory / "none"), "no working etcd")
        for each in self.store.rglob("changes/*.log"):
            each.write_bytes(each.read_bytes()[:-1])
        self.assertIn("without etcd", self.drill_with(agent, "problem")["problem"])
