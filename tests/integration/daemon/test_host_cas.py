"""TLS clients trust the host's CAs. Each command sees its own ``/etc``."""

from __future__ import annotations

import shlex
import shutil
import ssl
import subprocess
import sys
from pathlib import Path

from simulation.certificates import TestAuthority
from tests.harness.clouds.aws import REGION, Cloud, now
from tests.harness.clouds.discovery_sources import DigitalOcean
from tests.harness.etcd.etcds import Etcds
from tests.harness.etcd.lines import newest
from tests.harness.monitoring.hooks import Webhook
from tests.harness.nodes.daemon import E2D, DaemonTestCase, Outcome
from tests.harness.packaging.bundle import bundle_folder
from tests.harness.watching import until
from tests.options import long
from tests.packaging.tree import ROOT

DEBIAN, RED_HAT = "ssl/certs/ca-certificates.crt", "pki/tls/certs/ca-bundle.crt"
OTHERS = (
    "ssl/ca-bundle.pem",
    "pki/tls/cacert.pem",
    "pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "ssl/cert.pem",
)
UNSHARE = ("unshare", "--map-root-user", "--mount", "--propagation=private")
# Conda's Python has CAs of its own, outside /etc.
OWN = shlex.quote(ssl.get_default_verify_paths().openssl_cafile)
MOUNT = (
    f"if [ -f {OWN} ]; then mount --bind /dev/null {OWN}; fi"
    ' && mount --bind "$0" /etc && exec "$@"'
)
EMPTY_BUCKET = (
    "<ListBucketResult><Name>backups</Name><KeyCount>0</KeyCount>"
    "<IsTruncated>false</IsTruncated></ListBucketResult>"
)
NO_KEY = "<Error><Code>NoSuchKey</Code></Error>"


class HostTestCase(DaemonTestCase):
    """Servers on loopback, whose CA is in the file `cas`."""

    program = E2D

    def setUp(self) -> None:
        """Start the servers. AWS is reached with a role, so STS is asked too."""
        if subprocess.run([*UNSHARE, "true"], check=False).returncode:
            self.skipTest("no mount namespaces")
        self.node = node = self.daemon(newest())
        authority = TestAuthority.make(node.root, now())
        node.root.joinpath("other").mkdir()
        self.other = TestAuthority.make(node.root / "other", now(), "other").ca
        self.etc, self.cas = node.root / "etc", authority.ca
        self.wrapper = (*UNSHARE, "sh", "-c", MOUNT, str(self.etc))
        # All servers get this CA: theirs would have the same name, and clash.
        made = vars(TestAuthority)["make"]
        self.addCleanup(setattr, TestAuthority, "make", made)
        TestAuthority.make = lambda *_: authority
        cloud, ocean = Cloud(node.root), DigitalOcean(self)
        self.addCleanup(cloud.close)
        ocean.create(7, "127.0.0.1")
        leaf = authority.issue("server", names=["127.0.0.1"])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        self.chat = Webhook(tls)
        self.addCleanup(self.chat.close)
        s3 = cloud.serve(
            lambda asked: (200, EMPTY_BUCKET) if "?" in asked.path else (404, NO_KEY),
            tls=tls,
        )
        self.s3 = {"endpoint": s3, "region": REGION, "role": cloud.role}
        cloud.interfere = lambda asked: (
            cloud._moto(asked, float("inf")) if "RoleArn" in asked.form else None
        )
        node.root.joinpath("token").write_text("a token")
        node.variables = variables = {
            **cloud.variables(*cloud.group(1)),
            **ocean.variables,
            "AWS_ROLE_ARN": cloud.role,
            "AWS_WEB_IDENTITY_TOKEN_FILE": f"{node.root}/token",
        }
        del variables["SSL_CERT_FILE"], variables["AWS_CA_BUNDLE"]
        self.install(None)

    def install(self, place: str | None, source: Path | None = None) -> None:
        """Make a host that has CAs at one place in ``/etc``, or none."""
        shutil.rmtree(self.etc, ignore_errors=True)
        self.etc.mkdir()
        if place is not None:
            self.etc.joinpath(place).parent.mkdir(parents=True)
            shutil.copy(source or self.cas, self.etc / place)

    def command(self, *words: str, **keys: object) -> Outcome:
        """Run a command on that host, with these keys in the configuration."""
        node = self.node
        node.configure(**keys)
        done = node.run(*self.wrapper, *self.program, *words, "-c", str(node.config))
        node.configure(**dict.fromkeys(keys))
        return done

    def list_store(self) -> Outcome:
        """Ask STS and S3."""
        store = {"file": "s3://backups/", "s3": self.s3}
        return self.command("snapshot", "list", snapshot=store)

    def discover(self) -> list[Outcome]:
        """Ask STS, Auto Scaling and EC2, and then DigitalOcean."""
        aws = {"type": "aws/autoscaling-group"}
        ocean = {"type": "digitalocean/tags", "matches": {"etcd": ""}}
        return [self.command("discover", discovery=each) for each in (aws, ocean)]

    def trusts(self, place: str, source: Path | None = None) -> None:
        """All clients work with the CAs there, and a hook inherits no variable."""
        self.install(place, source)
        failed = [each for each in (self.list_store(), *self.discover()) if each.code]
        self.assertEqual(failed, [], place)
        node, file = self.node, self.node.root / "variables"
        file.unlink(missing_ok=True)
        self.chat.requests.clear()
        record = ["sh", "-c", 'env >"$0.new"; mv "$0.new" "$0"', str(file)]
        hooks = [{"url": self.chat.url}, {"command": record}]
        node.configure(hooks=[{**e, "events": ["endpoints-changed"]} for e in hooks])
        node.start(program=(*self.program, "run"), wrapper=self.wrapper)
        until("both hooks ran", lambda: self.chat.requests and file.exists())
        node.stop()
        self.assertNotRegex(file.read_text(), "SSL_|CA_BUNDLE")

    def refuses(self) -> None:
        """Without the CAs no client works, and the advice for S3 helps."""
        self.install(None)
        self.assertEqual([each.code for each in self.discover()], [1, 1])
        self.assertRegex(self.list_store().err, "AWS_CA_BUNDLE.*system's")
        self.node.variables["AWS_CA_BUNDLE"] = str(self.cas)
        self.assertEqual(self.list_store().code, 0)


class PipTests(HostTestCase):
    """With the libraries of PyPI."""

    def test_red_hat(self) -> None:
        """Red Hat's path is trusted, even if one CA in the file is damaged."""
        cas = self.node.root / "cas"
        damaged = self.other.read_text().replace("MI", "xx")
        cas.write_text(damaged + self.cas.read_text())
        self.trusts(RED_HAT, cas)

    @long
    def test_other_places(self) -> None:
        """So is each other path, but no unknown CA."""
        for place in (DEBIAN, *OTHERS):
            self.trusts(place)
        self.refuses()

    @long
    def test_settings_win(self) -> None:
        """Each setting replaces the host's CAs."""
        self.install(DEBIAN)
        node, variables = self.node, self.node.variables
        node.root.joinpath("profile").write_text(f"[default]\nca_bundle={self.other}")
        for name, value in {
            "AWS_CA_BUNDLE": self.other,
            "AWS_CONFIG_FILE": f"{node.root}/profile",
            "REQUESTS_CA_BUNDLE": self.other,
            "SSL_CERT_FILE": self.other,
            "SSL_CERT_DIR": str(node.root),
        }.items():
            node.variables = {**variables, name: str(value)}
            self.assertIn("CERTIFICATE_VERIFY_FAILED", self.list_store().err, name)

    @long
    def test_cas_of_the_library(self) -> None:
        """S3 trusts certifi's on a host with no CAs, others, or a damaged file."""
        root = self.node.root
        root.joinpath("certifi.py").write_text(f"def where(): return '{self.cas}'")
        self.node.variables["PYTHONPATH"] = f"{ROOT}:{root}"
        damaged = root / "damaged"
        damaged.write_text(self.other.read_text().replace("MI", "xx"))
        for place, source in ((None, None), (DEBIAN, self.other), (DEBIAN, damaged)):
            self.install(place, source)
            self.assertEqual(self.list_store().code, 0, source)

    @long
    def test_directory(self) -> None:
        """In a directory, only files with OpenSSL's names count."""
        self.trusts("pki/tls/certs/0123abcd.0")
        self.install("pki/tls/certs/localhost.crt")
        self.assertEqual(self.list_store().code, 1)

    @long
    def test_e2db(self) -> None:
        """Without ``ca_cert``, it finds Red Hat's file."""
        etcds = Etcds(newest(), secure=True)
        self.addCleanup(etcds.close)
        etcds.found(1)
        (member,), login = etcds.nodes, etcds.security.root
        program = (
            f"from e2d import e2db; e2db.connect('https://{member.client}',"
            f" cert_cert='{login.cert}', cert_key='{login.key}').close()"
        )
        command = (*self.wrapper, sys.executable, "-c", program)
        self.assertIn("no CA certificates", self.node.run(*command).err)
        self.install(RED_HAT, etcds.security.authority.ca)
        self.assertEqual(self.node.run(*command).err, "")


class BundleTests(HostTestCase):
    """With the bundle's own Python and OpenSSL."""

    @long
    def test_places(self) -> None:
        """Debian's, Red Hat's and SUSE's paths are trusted, but no unknown CA."""
        self.program = (str(bundle_folder() / "bin/e2d"),)
        for place in (DEBIAN, RED_HAT, OTHERS[0]):
            self.trusts(place)
        self.refuses()
