"""The flags and variables of the original's older releases are read."""

from __future__ import annotations

import re
from collections.abc import Mapping
from io import BytesIO
from pathlib import Path
from typing import BinaryIO

import yaml

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import ConfigurationError, Loaded, default, load, show
from e2d.config.configuration import Configuration
from e2d.config.loading import read_configuration
from e2d.config.original_flags import FLAGS, OriginalFlags
from e2d.config.sections.snapshot import Compression
from e2d.model import Address
from tests.config.loading import HOST, loaded
from tests.options import slow

TESTS = Path(__file__).parents[1]

UNIT = {
    "E2D_REQUIRED_CLUSTER_SIZE": "3",
    "E2D_BOOTSTRAP_ADDRS": "10.0.2.15,10.0.2.17:7981",
    "E2D_DATA_DIR": "/var/lib/etcd",
}
"""An environment file, with seeds as the original's README writes them."""


def read(
    environment: Mapping[str, str] | None = None,
    flags: Mapping[str, str] | None = None,
    file: str | None = None,
) -> Loaded:
    """What a daemon reads that is started so."""

    def opener(name: str) -> BinaryIO:
        if file is None:
            raise FileNotFoundError(2, "No such file or directory", name)
        return BytesIO(file.encode())

    return read_configuration(
        None,
        opener=opener,
        standard_input=BytesIO(),
        host=HOST,
        original=OriginalFlags(flags=flags or {}, environment=environment or {}),
    )


class OriginalFlagsTestCase(SynchronousTestCase):
    """With what is said of them."""

    def made(self, environment: Mapping[str, str]) -> Configuration:
        """What variables come to: their notice, as a file, comes to the same."""
        found = read(environment)
        text = found.notice.partition(" is ")[2]
        self.assertEqual(show(found.configuration), show(loaded(text)))
        return found.configuration

    def refusal(self, environment: Mapping[str, str]) -> str:
        """The one error."""
        error = self.assertRaises(ConfigurationError, read, environment)
        assert isinstance(error, ConfigurationError)
        (problem,) = error.problems
        return str(problem)

    def warnings(self, environment: Mapping[str, str], file: str) -> list[str]:
        """What is warned of beside a file."""
        return [str(each) for each in read(environment, file=file).warnings]


class UnitTests(OriginalFlagsTestCase):
    """A unit of the original's gets what it had there."""

    def test_three_nodes(self) -> None:
        """Three nodes that look for each other, not an empty one alone."""
        made = self.made(UNIT)
        self.assertEqual(3, made.required_cluster_size)
        self.assertEqual("/var/lib/etcd", made.data_dir)
        self.assertEqual(
            (Address("10.0.2.15", 7980), Address("10.0.2.17", 7981)),
            made.discovery.initial_peers,
        )
        self.assertEqual("10.0.0.5", made.client.listen.host)

    def test_notice(self) -> None:
        """One line says so, and prints the same as YAML."""
        origins, _, rest = read(UNIT).notice.partition(": ")
        self.assertEqual(
            "E2D_DATA_DIR, E2D_BOOTSTRAP_ADDRS, E2D_REQUIRED_CLUSTER_SIZE", origins
        )
        self.assertIn(
            " {dataDir: /var/lib/etcd, discovery: {initialPeers: "
            "['10.0.2.15:7980', '10.0.2.17:7981']}, requiredClusterSize: 3}",
            rest,
        )

    def test_every_setting(self) -> None:
        """Each variable has its key, and each flag is the same."""
        variables = {
            "E2D_NAME": "n1",
            "E2D_DATA_DIR": "/data",
            "E2D_CLIENT_ADDR": "10.0.0.1:1",
            "E2D_PEER_ADDR": "10.0.0.1:2",
            "E2D_GOSSIP_ADDR": "10.0.0.1:3",
            "E2D_CA_CERT": "/pki/ca.crt",
            "E2D_CA_KEY": "/pki/ca.key",
            "E2D_PEER_CERT": "/p.crt",
            "E2D_PEER_KEY": "/p.key",
            "E2D_SERVER_CERT": "/s.crt",
            "E2D_SERVER_KEY": "/s.key",
            "E2D_CLIENT_CERT": "/c.crt",
            "E2D_CLIENT_KEY": "/c.key",
            "E2D_BOOTSTRAP_ADDRS": "10.0.0.2:3",
            "E2D_REQUIRED_CLUSTER_SIZE": "5",
            "E2D_HEALTH_CHECK_INTERVAL": "2m",
            "E2D_HEALTH_CHECK_TIMEOUT": "7m",
            "E2D_SNAPSHOT_INTERVAL": "9m",
            "E2D_SNAPSHOT_BACKUP_URL": "s3://bucket",
            "E2D_SNAPSHOT_COMPRESSION": "1",
            "E2D_SNAPSHOT_ENCRYPTION": "T",
            "E2D_AWS_ROLE_SESSION_NAME": "role",
        }
        same = loaded(
            "{overrideName: n1, dataDir: /data, clientAddr: '10.0.0.1:1', peerAddr: "
            "'10.0.0.1:2', gossipAddr: '10.0.0.1:3', caCert: /pki/ca.crt, caKey: "
            "/pki/ca.key, certs: {peer: {cert: /p.crt, key: /p.key}, server: {cert: "
            "/s.crt, key: /s.key}, client: {cert: /c.crt, key: /c.key}}, discovery: "
            "{initialPeers: ['10.0.0.2:3']}, requiredClusterSize: 5, "
            "healthCheckInterval: 2m, healthCheckTimeout: 7m, snapshot: {interval: 9m,"
            " file: 's3://bucket', compression: true, encryption: true, extraArgs: "
            "{RoleSessionName: role}}}"
        )
        self.assertEqual(same, self.made(variables))
        flags = {
            name.removeprefix("E2D_").lower().replace("_", "-"): text
            for name, text in variables.items()
        }
        self.assertEqual(same, read(flags=flags).configuration)
        others = {name for name in FLAGS if name not in flags}
        self.assertEqual(7, len(others))

    def test_flag_before_variable(self) -> None:
        """The flag wins, as it did."""
        found = read({"E2D_NAME": "a"}, {"name": "b"})
        self.assertEqual("b", found.configuration.override_name)
        self.assertRegex(found.notice, "^--name: .* {overrideName: b}$")

    def test_short_flag(self) -> None:
        """Go's flags may be written ``-n=3``, where others see a value of ``=3``."""
        found = read(UNIT, {"required-cluster-size": "=5"})
        self.assertEqual(5, found.configuration.required_cluster_size)

    def test_compression(self) -> None:
        """It is gzip beside a newer file, too, where ``true`` is something else."""
        file = "apiVersion: e2d.crit.sh/v1beta1"
        found = read({"E2D_SNAPSHOT_COMPRESSION": "true"}, file=file)
        self.assertEqual(Compression.GZIP, found.configuration.snapshot.compression)

    def test_discovery(self) -> None:
        """Ways of discovery have new names."""
        for written, name, matches in (
            ("aws-autoscaling-group", "aws/autoscaling-group", ()),
            ("EC2-tags:b=y,a=x=z", "aws/tags", (("a", "x=z"), ("b", "y"))),
            ("do-tags:etcd,live", "digitalocean/tags", (("etcd", ""),)),
        ):
            found = self.made({"E2D_PEER_DISCOVERY": written}).discovery
            self.assertEqual((name, matches), (found.type, found.matches))

    def test_seeds_before_discovery(self) -> None:
        """With seeds nobody was asked."""
        found = read(UNIT | {"E2D_PEER_DISCOVERY": "aws-autoscaling-group"})
        self.assertIsNone(found.configuration.discovery.type)
        self.assertIn(
            "E2D_PEER_DISCOVERY: is not used, since E2D_BOOTSTRAP_ADDRS names the "
            "peers",
            [str(each) for each in found.warnings],
        )

    def test_host(self) -> None:
        """The host is the address of whatever has none."""
        host = {"E2D_HOST": "10.0.0.9", "E2D_PEER_ADDR": "0.0.0.0:1"}
        made = self.made(UNIT | host | {"E2D_CLIENT_ADDR": "10.0.0.8:2"})
        self.assertEqual(
            [Address("10.0.0.8", 2), Address("10.0.0.9", 1), Address("10.0.0.9", 7980)],
            [made.client.listen, made.peer.listen, made.gossip.listen],
        )
        made = self.made({"E2D_HOST": "fd00::9"})
        self.assertEqual(Address("fd00::9", 2379), made.client.listen)

    def test_no_host(self) -> None:
        """Without a host an address was on loopback."""
        made = self.made({"E2D_CLIENT_ADDR": ":2379"})
        self.assertEqual(Address("127.0.0.1", 2379), made.client.listen)

    def test_alone(self) -> None:
        """Nobody gossips alone for having an address to do it."""
        made = self.made({"E2D_GOSSIP_ADDR": "0.0.0.0:7980", "E2D_HOST": "10.0.0.9"})
        self.assertFalse(made.gossip_ring.enabled)


class RefusalTests(OriginalFlagsTestCase):
    """Who names others never gets an empty node alone."""

    def test_named(self) -> None:
        """Each error names the variable or the flag, and what it must hold."""
        self.assertEqual(
            "E2D_REQUIRED_CLUSTER_SIZE: `requiredClusterSize` must be an odd number "
            "from 1 to 9, not `three`",
            self.refusal(UNIT | {"E2D_REQUIRED_CLUSTER_SIZE": "three"}),
        )
        self.assertEqual(
            "E2D_HOST: must be an address of this host, not `node1`",
            self.refusal({"E2D_HOST": "node1"}),
        )

    def test_nobody_named(self) -> None:
        """Three nodes need to know of each other."""
        self.assertRegex(
            self.refusal({"E2D_REQUIRED_CLUSTER_SIZE": "3"}),
            "^E2D_REQUIRED_CLUSTER_SIZE: .*`discovery.initialPeers`",
        )

    def test_misspelt_discovery(self) -> None:
        """The original took it for none."""
        self.assertRegex(
            self.refusal({"E2D_PEER_DISCOVERY": "aws-autoscaling"}),
            "^E2D_PEER_DISCOVERY: .*did you mean `aws-autoscaling-group`",
        )

    def test_no_peer_at_all(self) -> None:
        """A list of commas names nobody, and is no reason to be alone."""
        self.assertIn(
            "E2D_BOOTSTRAP_ADDRS", self.refusal({"E2D_BOOTSTRAP_ADDRS": " , "})
        )


class FileTests(OriginalFlagsTestCase):
    """A file wins."""

    def test_both(self) -> None:
        """What the file says counts, and the rest is read."""
        found = read(UNIT, file="dataDir: /mine")
        self.assertEqual("/mine", found.configuration.data_dir)
        self.assertEqual(3, found.configuration.required_cluster_size)
        self.assertRegex(
            "\n".join(map(str, found.warnings)),
            r"config.yaml: .*precedence over E2D_DATA_DIR \(`dataDir`\)",
        )
        self.assertNotIn("dataDir", found.notice)

    def test_none(self) -> None:
        """Without any of them nothing changes, and nothing is said."""
        self.assertEqual(default(HOST), read())
        self.assertEqual(load("{}", source="config.yaml", host=HOST), read(file="{}"))
        self.assertEqual(default(HOST), read({"E2D_NAME": "", "PATH": "/bin"}))


class OtherVariablesTests(OriginalFlagsTestCase):
    """Variables that are none of these."""

    def test_unknown(self) -> None:
        """Each gets a warning with a suggestion, with and without a file."""
        variables = {"E2D_BOOTSTRAP_ADDRESSES": "x", "E2D_COLOUR": "s3cret"}
        near, far = self.warnings(variables, "{}")
        self.assertRegex(near, "^E2D_BOOTSTRAP_ADDRESSES: .*`E2D_BOOTSTRAP_ADDRS`")
        self.assertRegex(far, "^E2D_COLOUR: .*`e2d config schema`")
        found = read(variables)
        self.assertEqual([near, far], [str(each) for each in found.warnings])
        self.assertNotIn("s3cret", far)
        self.assertEqual(default(HOST).configuration, found.configuration)

    def test_of_kubernetes(self) -> None:
        """Nor is a service that is called e2d, which each container is told about."""
        variables = {
            "E2D_SERVICE_HOST": "10.96.0.7",
            "E2D_SERVICE_PORT_CLIENTS": "2379",
            "E2D_PORT": "tcp://10.96.0.7:2379",
            "E2D_PORT_2379_TCP_ADDR": "10.96.0.7",
        }
        self.assertEqual([], self.warnings(variables, "{}"))
        del variables["E2D_SERVICE_HOST"]
        self.assertEqual(3, len(self.warnings(variables, "{}")))

    def test_of_etcd(self) -> None:
        """A variable for etcd gets a warning with e2d's key, and without its value."""
        names = (
            "ETCD_QUOTA_BACKEND_BYTES",
            "ETCD_ROOT_PASSWORD",
            "ETCD_SNAPSHOT_COUNT",
        )
        quota, password, other = self.warnings(dict.fromkeys(names, "s3cret"), "{}")
        self.assertEqual(
            quota, "ETCD_QUOTA_BACKEND_BYTES: is ignored; use `etcd.quotaBackendBytes`"
        )
        self.assertIn("`etcd.auth.rootPasswordFile`", password)
        self.assertRegex(other, "`--snapshot-count`.*`etcd.extraArgs`")
        self.assertNotIn("s3cret", password + other)

    def test_not_for_etcd(self) -> None:
        """Links to services called etcd, and variables that set nothing, get none."""
        variables = {
            "ETCD_SERVICE_HOST": "10.96.0.7",
            "ETCD_PORT_2379_TCP": "tcp://10.96.0.7:2379",
            "ETCD_CLIENT_SERVICE_HOST": "10.96.0.8",
            "ETCD_CLIENT_PORT": "tcp://10.96.0.8:2379",
            "ETCD_UNSUPPORTED_ARCH": "riscv64",
            "ETCD_NAME": "",
            "ETCDCTL_API": "3",
        }
        self.assertEqual([], self.warnings(variables, "{}"))

    def test_without_effect(self) -> None:
        """Credentials have no effect, and are in no message."""
        variables = {"E2D_AWS_SECRET_KEY": "s3cret", "E2D_NAME": "n1"}
        self.assertNotIn("s3cret", repr(OriginalFlags(environment=variables)))
        found = read(variables)
        self.assertEqual(
            ["E2D_AWS_SECRET_KEY: has no effect in this version"],
            [str(each) for each in found.warnings],
        )
        self.assertNotIn("s3cret", str(found))

    def test_credentials_of_spaces(self) -> None:
        """The store finds them in the environment; a flag is not there."""
        self.assertEqual([], self.warnings({"E2D_DO_SPACES_KEY": "s3cret"}, "{}"))
        found = read({}, {"do-spaces-key": "s3cret"})
        (warning,) = found.warnings
        self.assertIn("give it in SPACES_ACCESS_KEY", str(warning))
        self.assertNotIn("s3cret", str(found))

    def test_credentials_in_a_url(self) -> None:
        """They are not repeated either."""
        url = "https://me:s3cret@nyc3.digitaloceanspaces.com/b"
        self.assertNotIn("s3cret", self.refusal({"E2D_SNAPSHOT_BACKUP_URL": url}))

    @slow
    def test_our_own(self) -> None:
        """What e2d and its tests use themselves is not warned of."""
        pattern = re.compile(r"(?:environ\.get\(|environ\[|_count\()\s*\"(E2D_\w+)\"")
        own = {
            name
            for path in TESTS.rglob("*.py")
            for name in pattern.findall(path.read_text())
        }
        self.assertLessEqual({"E2D_ETCD", "E2D_LONG", "E2D_SEED"}, own)
        own |= {"E2D_LAUNCH", "E2D_CONFIG_ARGS"}
        self.assertEqual([], self.warnings(dict.fromkeys(own, "1"), "{}"))


class NoticeTests(OriginalFlagsTestCase):
    """The notice can be copied into a file."""

    def test_is_yaml(self) -> None:
        """However odd a value is."""
        name = "it's: {#odd}"
        found = read({"E2D_DATA_DIR": name})
        text = found.notice.partition(" is ")[2]
        self.assertEqual({"dataDir": name}, yaml.safe_load(text))
