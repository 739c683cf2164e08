"""``e2d certs init``, ``generate`` and ``show``."""

from __future__ import annotations

import json
import os
import tarfile
from pathlib import Path

from click.testing import CliRunner

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from e2d.cli.program import program
from e2d.pki.derived_keys import derive_original_key
from e2d.pki.keys import key_pem, load_key
from tests.options import slow
from tests.packaging.tree import ROOT


class CertsTestCase(SynchronousTestCase):
    """Commands on one directory."""

    def setUp(self) -> None:
        """It does not exist yet."""
        self.pki = Path(self.mktemp()).absolute() / "pki"

    def certs(self, *words: str, code: int = 0, where: Path | None = None) -> str:
        """What a command prints."""
        arguments = ["certs", *words, "--cert-dir", str(where or self.pki)]
        result = CliRunner().invoke(program, arguments, catch_exceptions=False)
        self.assertEqual(result.exit_code, code, result.output)
        return result.output

    def shown(self, field: str, where: Path | None = None) -> dict[str, object]:
        """A field of each certificate, by kind."""
        document = json.loads(self.certs("show", "--json", where=where))
        self.assertEqual(document["problems"], [])
        return {each["kind"]: each[field] for each in document["certificates"]}


class InitTests(CertsTestCase):
    """``e2d certs init``."""

    def test_never_overwrites(self) -> None:
        """The original's defect W-31; a key alone is a CA too."""
        self.certs("init")
        key = (self.pki / "ca.key").read_bytes()
        (self.pki / "ca.crt").unlink()
        self.assertIn("--force", self.certs("init", code=1))
        self.assertEqual((self.pki / "ca.key").read_bytes(), key)

    def test_force_keeps_the_old_key(self) -> None:
        """It may be the only one that opens a backup."""
        self.certs("init")
        key = (self.pki / "ca.key").read_bytes()
        self.certs("init", "--force")
        (aside,) = self.pki.glob("ca.key.aside-*")
        self.assertEqual(aside.read_bytes(), key)
        self.assertNotEqual((self.pki / "ca.key").read_bytes(), key)

    def test_renew(self) -> None:
        """The CA lasts longer, and its leaves stay valid."""
        self.certs("init", "--days", "100")
        self.certs("generate", "peer")
        self.certs("init", "--renew")
        days = {kind: round(left) for kind, left in self.shown("days_left").items()}
        self.assertEqual(days, {"ca": 3650, "peer": 100})

    def test_renew_needs_restarts(self) -> None:
        """Clients need a restart as well as the renewed file."""
        self.certs("init")
        self.assertRegex(self.certs("init", "--renew"), "restart.*clients")

    def test_renew_keeps_a_key_in_the_same_file(self) -> None:
        """That file is refused."""
        self.certs("init")
        cert, key = self.pki / "ca.crt", self.pki / "ca.key"
        cert.write_text(cert.read_text() + key.read_text())
        key.unlink()
        key.symlink_to(cert)
        self.certs("init", "--renew", code=2)
        self.assertIn("PRIVATE KEY", key.read_text())

    @slow
    def test_for_the_original(self) -> None:
        """An RSA key is in the form that the original reads."""
        self.certs("init", "--key-type", "rsa2048")
        self.assertEqual(
            len(derive_original_key((self.pki / "ca.key").read_bytes())), 32
        )


class GenerateTests(CertsTestCase):
    """``e2d certs generate``."""

    def setUp(self) -> None:
        """There is a CA."""
        super().setUp()
        self.addCleanup(os.umask, os.umask(0))
        self.certs("init")

    def test_privileged_names(self) -> None:
        """A client gets e2d's name or the members' only with a warning."""
        self.assertIn("role root", self.certs("generate", "client"))
        self.assertIn("role root", self.certs("generate", "client", "--client-cn=e2d"))
        self.assertIn("peer port", self.certs("gen", "client", "--client-cn=etcd-peer"))
        self.assertNotIn("warning", self.certs("gen", "client", "--client-cn=shop"))
        self.assertNotIn("warning", self.certs("generate", "client"))

    def test_name_of_this_node(self) -> None:
        """A node's directory shows which name is e2d's."""
        self.assertNotIn("warning", self.certs("generate", "all", "--client-cn=admin"))
        words = ("generate", "client", f"--out-dir={self.pki}/shop", "--client-cn")
        self.assertIn("role root", self.certs(*words, "admin"))
        self.assertNotIn("warning", self.certs(*words, "e2d"))

    @slow
    def test_as_the_original(self) -> None:
        """Subjects and usages are those of its files, and its CA signs here."""
        theirs = self.pki.parent / "original/pki"
        theirs.mkdir(parents=True)
        with tarfile.open(ROOT / "tests/fixtures/original/pki.tar.gz") as archive:
            for each in filter(tarfile.TarInfo.isfile, archive):
                (theirs / Path(each.name).name).write_bytes(
                    archive.extractfile(each).read()
                )
        (theirs / "ca.key").chmod(0o600)
        self.certs("init", "--renew", where=theirs)
        self.certs("gen", "all", where=theirs)
        self.certs("gen", "all")
        usages = {
            "ca": [],
            "server": ["server"],
            "peer": ["server", "client"],
            "client": ["client"],
        }
        self.assertEqual(
            (self.shown("usages"), self.shown("usages", theirs)), (usages, usages)
        )
        self.assertEqual(self.shown("subject")["client"], "CN=etcd-client")

    def test_key_for_java(self) -> None:
        """A client's key is in PKCS #8, the only form that Netty reads."""
        self.certs("generate", "client")
        self.assertIn("BEGIN PRIVATE KEY", (self.pki / "client.key").read_text())

    @slow
    def test_rsa_key_for_java(self) -> None:
        """An RSA key for another host is in PKCS #8 too."""
        shop = self.pki.parent / "shop"
        self.certs("generate", "client", "--key-type=rsa2048", f"--out-dir={shop}")
        self.assertIn("BEGIN PRIVATE KEY", (shop / "client.key").read_text())

    def test_key_in_older_form(self) -> None:
        """A client's key in SEC 1 is still read."""
        self.certs("generate", "client")
        key = self.pki / "client.key"
        key.write_bytes(key_pem(load_key(key.read_bytes())))
        self.assertIn("BEGIN EC PRIVATE KEY", key.read_text())
        self.assertEqual(self.shown("key_type")["client"], "p256")

    def test_modes(self) -> None:
        """Keys are private whatever the umask, and nothing else is left."""
        self.certs("generate", "peer")
        modes = {each.name: each.stat().st_mode & 0o777 for each in self.pki.iterdir()}
        self.assertEqual(
            modes,
            {"ca.crt": 0o644, "ca.key": 0o600, "peer.crt": 0o644, "peer.key": 0o600},
        )

    def test_root_issues_for_the_service(self) -> None:
        """New files belong to the owner of the directory."""
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        os.chown(self.pki, 1234, 1234)
        self.certs("generate", "peer")
        self.assertEqual((self.pki / "peer.key").stat().st_uid, 1234)

    def test_for_another_host(self) -> None:
        """The original's defect W-20: the CA's key stays behind."""
        out = self.pki.parent / "n1"
        self.certs(
            "generate",
            "all",
            "--out-dir",
            str(out),
            "--alt-names",
            "N1.Example., [::5]",
        )
        self.assertEqual(
            self.shown("names", out)["peer"], ["127.0.0.1", "n1.example", "::5"]
        )
        self.assertFalse((out / "ca.key").exists())

    def test_directory_of_another_ca(self) -> None:
        """Its files stay."""
        words = ("generate", "all", "--out-dir", str(self.pki.parent / "n1"))
        self.assertIn("without --alt-names", self.certs(*words))
        self.certs("init", "--force")
        self.assertIn("to another CA", self.certs(*words, code=1))

    def test_again(self) -> None:
        """The key is new, and the rest stays."""
        self.certs(
            "generate",
            "all",
            "--alt-names=a.example",
            "--client-cn=root",
            "--key-type=p384",
        )
        fields = ("names", "subject", "key_type")
        before, key = list(map(self.shown, fields)), (self.pki / "peer.key").read_text()
        self.certs("generate", "all")
        self.assertEqual(list(map(self.shown, fields)), before)
        self.assertNotEqual((self.pki / "peer.key").read_text(), key)

    def test_bad_names(self) -> None:
        """They are wrong usage."""
        for name in ("10.0.0.1:2379", "https://a", "10.0.0.256", "\xe4.example", "a.*"):
            said = self.certs("generate", "all", "--alt-names", name, code=2)
            self.assertIn("neither an IP address nor a DNS name", said)

    def test_bad_cas(self) -> None:
        """Each gets a line of its own."""
        self.certs("generate", "peer")
        (self.pki / "peer.key").replace(self.pki / "ca.key")
        self.assertIn("does not match", self.certs("gen", "all", code=1))
        (self.pki / "peer.crt").replace(self.pki / "ca.crt")
        self.assertIn("not a CA", self.certs("gen", "all", code=1))
        (self.pki / "ca.crt").unlink()
        self.assertIn("e2d certs init", self.certs("gen", "all", code=1))

    def test_show_fails_for_a_fault(self) -> None:
        """It shows what there is all the same."""
        self.certs("generate", "peer")
        self.certs("init", "--force")
        said = self.certs("show", code=1)
        self.assertIn("364 days left", said)
        self.assertIn("peer.crt is signed by CN=e2d CA", said)


class ValidForTests(CertsTestCase):
    """``e2d certs show --valid-for``."""

    def setUp(self) -> None:
        """A client's certificate for 20 days, of a CA for 100."""
        super().setUp()
        self.shop = self.pki.parent / "shop"
        self.certs("init", "--days=100")
        self.said = self.certs("gen", "client", "--days=20", f"--out-dir={self.shop}")

    def test_told(self) -> None:
        """Whoever issues it learns its last day, and how to check it."""
        day = self.shown("expires_at", self.shop)["client"][:10]
        self.assertRegex(self.said, f"(?s){day}.*not renew.*--valid-for")

    def test_restart(self) -> None:
        """Both commands say that a client needs a restart with a new certificate."""
        said = self.certs("show", "--valid-for=21d", where=self.shop, code=1)
        self.assertRegex(said, "client.*restart")
        self.assertRegex(self.said, "client.*restart")

    def test_client(self) -> None:
        """The exit code says whether it lasts long enough."""
        self.certs("show", "--valid-for=19d", where=self.shop)
        said = self.certs("show", "--valid-for=21d", "--json", where=self.shop, code=1)
        self.assertIn("client.crt expires", json.loads(said)["problems"][0])
        self.assertIn("generate client", said)

    def test_unknown_issuer(self) -> None:
        """The advice allows for a missing intermediate CA, and for a JSON client."""
        other = self.pki.parent / "other"
        self.certs("init", where=other)
        (other / "ca.crt").replace(self.shop / "ca.crt")
        said = self.certs("show", where=self.shop, code=1)
        self.assertRegex(said, 'generate client.*--client-cn "".*append')

    def test_ca(self) -> None:
        """A CA's own directory can be checked, too."""
        self.certs("show", "--valid-for=99d")
        self.assertIn("ca.crt expires", self.certs("show", "--valid-for=101d", code=1))

    def test_other_name(self) -> None:
        """A certificate that was not found has not passed."""
        (self.shop / "client.crt").rename(self.shop / "shop.crt")
        said = self.certs("show", "--valid-for=1d", where=self.shop, code=1)
        self.assertIn("only certificate", said)

    def test_bad_durations(self) -> None:
        """They are wrong usage."""
        for text in ("30", "", "-1d", "999999d"):
            self.assertIn("30d", self.certs("show", f"--valid-for={text}", code=2))
