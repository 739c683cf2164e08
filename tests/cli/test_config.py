"""Tests of `e2d.cli.config`."""

from __future__ import annotations

import json
import os
from contextlib import chdir
from datetime import UTC, datetime, timedelta
from pathlib import Path

import yaml
from click.testing import CliRunner, Result

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import Advice, Command, commands_of
from e2d.advice.target import PACKAGED_SOCKET, Target
from e2d.cli import config as commands
from e2d.cli.backups.access import configuration_or_default
from e2d.cli.backups.commands import snapshot
from e2d.cli.certs.commands import certs
from e2d.cli.config import config
from e2d.cli.daemon import files as daemon_files
from e2d.cli.status.commands import status
from e2d.cli.terminal import WrongUsage, advise_for, completed
from e2d.config import needs
from e2d.discovery import host
from simulation.certificates import TestAuthority

_EXPLICIT = "clientAddr: 127.0.0.1:1\npeerAddr: 127.0.0.1:2\n"
_PLACED = _EXPLICIT + "dataDir: /nowhere/data\n"
_BETA = "apiVersion: e2d.crit.sh/v1beta1\n"
_HINTS = ("e2d why", "e2d snapshot list", "e2d snapshot restore")
_STORE = "snapshot: {file: file:///x/}\n"


def _runner() -> CliRunner:
    """Keep the output and errors apart; click before 8.2 needs an option for that."""
    try:
        return CliRunner(mix_stderr=False)  # type: ignore[call-arg]
    except TypeError:
        return CliRunner()


class ConfigTests(SynchronousTestCase):
    """check, show and schema, on standard input."""

    def run_config(self, *arguments: str, text: str = _EXPLICIT) -> Result:
        """Run ``e2d config`` with these arguments."""
        return _runner().invoke(config, list(arguments), input=text)

    def test_good(self) -> None:
        """A good file is "ok" and exit code 0."""
        result = self.run_config("check", "-c", "-")
        self.assertEqual(("ok\n", 0), (result.output, result.exit_code))

    def test_pipe_that_was_not_named(self) -> None:
        """A pipe in the working directory, or as the service's file, is refused."""
        directory = Path(self.mktemp()).absolute()
        (directory / "e2d").mkdir(parents=True)
        self.patch(daemon_files, "ETC", str(directory))
        for name in ("e2d/e2d.yaml", "config.yaml"):
            os.mkfifo(directory / name)
            with chdir(directory):
                result = self.run_config("check")
            self.assertEqual(2, result.exit_code)
            self.assertRegex(result.stderr, f"{name}: .*not a regular file")

    def test_warnings(self) -> None:
        """Warnings do not change the exit code."""
        result = self.run_config(
            "check", "-c", "-", text=_EXPLICIT + "unsafeNoFsync: true"
        )
        self.assertEqual(0, result.exit_code)
        self.assertRegex(result.stderr, r"^warning: <stdin>:3:16: `unsafeNoFsync`.*\n$")
        self.assertEqual("ok\n", result.stdout)

    def test_etcd_version(self) -> None:
        """A line that this machine does not have is a warning."""
        etcd = Path(self.mktemp()).absolute()

        def warned(line: str) -> str:
            text = f'{_EXPLICIT}etcd: {{version: "{line}", binary: {etcd}}}'
            result = self.run_config("check", "-c", "-", text=text)
            self.assertEqual(result.exit_code, 0)
            return result.stderr

        self.assertIn("missing", warned("3.6"))
        etcd.write_text("#!/bin/sh\necho etcd Version: 3.5.33\n")
        etcd.chmod(0o755)
        self.assertIn("3.5.33", warned("3.6"))
        self.assertEqual(warned("3.5"), "")

    def test_missing_address(self) -> None:
        """That is only a warning: it may come later, or belong to another host."""
        self.patch(host, "is_unavailable", lambda _ip: True)
        text = "clientAddr: 10.0.0.1:1\npeerAddr: 127.0.0.1:2\n"
        result = self.run_config("check", "-c", "-", text=text)
        self.assertEqual(result.exit_code, 0)
        self.assertIn("waiting for the address 10.0.0.1", result.stderr)

    def test_open_doors(self) -> None:
        """Each has a warning with its code, until that is acknowledged."""
        self.patch(host, "is_unavailable", lambda _ip: False)
        for code, text in (
            ("E2D-W53", "clientAddr: 10.0.0.1:1\npeerAddr: 127.0.0.1:2\n"),
            ("E2D-W53", "clientAddr: 127.0.0.1:1\npeerAddr: 10.0.0.1:2\n"),
            ("E2D-W54", _BETA + _EXPLICIT + _STORE),
        ):
            result = self.run_config("check", "-c", "-", text=text)
            self.assertRegex(result.stderr, rf"^warning: .*\({code}\)\n$")
            chosen = f"{text}acknowledged: [{code}]"
            result = self.run_config("check", "-c", "-", text=chosen)
            self.assertEqual((result.stdout, result.stderr), ("ok\n", ""))

    def warned(self, text: str) -> str:
        """The warnings about a configuration that can be used."""
        result = self.run_config("check", "-c", "-", text=_EXPLICIT + text)
        self.assertEqual((result.stdout, result.exit_code), ("ok\n", 0), result.stderr)
        return result.stderr

    def test_old_defaults(self) -> None:
        """The warning names what the backups lack, and the line that ends it."""
        self.assertRegex(self.warned(_STORE), f"older.*log.*drills.*{_BETA.strip()}")
        self.assertNotIn("apiVersion", self.warned(_BETA + _STORE))

    def test_old_defaults_replaced(self) -> None:
        """An old file can switch each feature on by its key."""
        keys = "file: file:///x/, retention: {daily: 3}, continuous: {enabled: true}"
        self.assertIn("defaults: no drills;", self.warned(f"snapshot: {{{keys}}}"))
        whole = f"snapshot: {{{keys}, drill: {{enabled: true}}}}"
        self.assertNotIn("apiVersion", self.warned(whole))

    def test_no_final_slash(self) -> None:
        """The warning names the folder, whose URL gets no warning."""
        root = Path(self.mktemp()).absolute()
        for name in ("there", "both", "both.e2d"):
            (root / name).mkdir(parents=True)
        space = "https://nyc3.digitaloceanspaces.com/b/a"
        for url, folder in (
            (f"file://{root}/there", f"file://{root}/there/"),
            (f"file://{root}/both", f"file://{root}/both.e2d/"),
            (f"file://{root}/missing", f"file://{root}/missing.e2d/"),
            ("s3://b/a", "s3://b/a.e2d/"),
            ("s3://b", "s3://b/etcd.snapshot.e2d/"),
            (space, f"{space}.e2d/"),
        ):
            self.assertIn(f" {folder};", self.warned(f"snapshot: {{file: '{url}'}}"))
            self.assertNotIn("final", self.warned(f"snapshot: {{file: '{folder}'}}"))

    def test_unknown_folder(self) -> None:
        """No folder is named for a path that cannot be examined, here the copy's."""
        loop = Path(self.mktemp()).absolute()
        loop.symlink_to(loop)
        text = f"snapshot: {{file: 'file:///x/', copy: {{file: 'file://{loop}'}}}}"
        self.assertRegex(self.warned(text), "snapshot.copy.file.*cannot tell")

    def test_second_cluster(self) -> None:
        """Settings that risk one get a warning, but only where they have an effect."""
        self.assertIn("second", self.warned(_STORE + "recovery: {after: 1h}"))
        manual = "recovery: {after: 1h, mode: manual}"
        self.assertNotIn("second", self.warned(_STORE + manual))
        for text in (
            "recovery: {mode: survivor}",
            "discovery: {type: aws/tags, matches: {a: b}}",
        ):
            self.assertIn("snapshot store", self.warned(text))
            self.assertNotIn("snapshot store", self.warned(_STORE + text))

    def test_acknowledged_alone(self) -> None:
        """Words hide one warning of their code; the code alone hides all."""
        text = "unsafeNoFsync: true\nmembership: {spares: 2}\nacknowledged: "
        for entry in ("E2D-W33 unsafeNoFsync is on", "'E2D-W33: `unsafeNoFsync`'"):
            self.assertRegex(self.warned(f"{text}[{entry}]"), "^.*spares.*\n$")
        self.assertIn("NoFsync", self.warned(text + "[E2D-W34 unsafeNoFsync]"))
        self.assertEqual(self.warned(text + "[E2D-W33]"), "")

    def test_acknowledged_with_colon(self) -> None:
        """YAML reads a pasted warning as a mapping."""
        text = _EXPLICIT + "acknowledged: [E2D-W33: gossip is not]"
        result = self.run_config("check", "-c", "-", text=text)
        self.assertIn("leave out the colon", result.stderr)

    def test_failure_is_not_acknowledged(self) -> None:
        """The error lists the codes that can be."""
        text = _EXPLICIT + "acknowledged: [E2D-W38]"
        result = self.run_config("check", "-c", "-", text=text)
        self.assertEqual(result.exit_code, 2)
        self.assertRegex(result.stderr, "E2D-W53.*not `E2D-W38`")

    def test_keys_of_snapshots(self) -> None:
        """Missing key files of snapshots are warnings."""
        text = "snapshot: {file: file:///x/, encryption: true, keyFiles: /nowhere/key}"
        result = self.run_config("check", "-c", "-", text=_EXPLICIT + text)
        self.assertIn("/nowhere/key: could not read", result.stderr)
        self.assertEqual(("ok\n", 0), (result.stdout, result.exit_code))

    def test_password_files(self) -> None:
        """One that cannot be used here is named in a warning."""
        own = "enable: true, user: e2d, password: own"
        for keys, words in (
            ("user: e2d, passwordFile: /nowhere", "/nowhere: No such file"),
            ("rootPasswordFile: /usr", "/usr: Is a directory"),
            (f"{own}, rootPasswordFile: /dev/null", "/dev/null is empty"),
            (f"{own}, rootPasswordFile: /dev/zero", "not a regular file"),
        ):
            text = f"{_EXPLICIT}etcd: {{auth: {{{keys}}}}}"
            result = self.run_config("check", "-c", "-", text=text)
            self.assertIn(words, result.stderr)
            self.assertEqual(("ok\n", 0), (result.stdout, result.exit_code))

    def test_passwords_without_etcd(self) -> None:
        """If etcd's version cannot be checked, a warning says so."""
        text = _EXPLICIT + (
            "caCert: /nowhere/ca.crt\ncaKey: /nowhere/ca.key\n"
            "certs: {clientAuth: password}\n"
            "etcd: {binary: /nowhere/etcd, auth: {enable: true, rootPasswordFile: /x}}"
        )
        result = self.run_config("check", "-c", "-", text=text)
        self.assertRegex(result.stderr, "could not check .*/nowhere/etcd --version")

    def test_files_of_hooks(self) -> None:
        """Those that would fail here are warnings, which repeat nothing secret."""
        plain, good = Path(self.mktemp()), Path(self.mktemp())
        plain.write_text("s3cret\n")
        good.write_text("https://chat.example.org/s3cret\n")
        hooks = [
            {"command": ["/nowhere/hook", "s3cret"]},
            {"command": [str(plain)]},
            {"command": ["/bin/sh s3cret"]},
            {"urlFile": "chat.example.org/s3cret"},
            {"urlFile": str(plain)},
            {"urlFile": str(good)},
            {"command": ["sh"]},
        ]
        text = f"{_EXPLICIT}hooks: {json.dumps(hooks)}"
        result = self.run_config("check", "-c", "-", text=text)
        self.assertRegex(
            result.stderr,
            r"^.*hook 1 \(/nowhere/hook\).*not exist.*\n.*hook 2.*not executable.*\n"
            r".*hook 3.*space.*\n.*hook 4.*No such file.*\n.*hook 5.*first line.*\n$",
        )
        self.assertNotIn("s3cret", result.stderr)
        self.assertEqual(("ok\n", 0), (result.stdout, result.exit_code))

    def test_errors(self) -> None:
        """Every error is a line on stderr, and the exit code is 2."""
        text = f"dataDir: 1\nfoo: 2\n{_EXPLICIT}"
        result = self.run_config("check", "-c", "-", text=text)
        self.assertEqual(2, result.exit_code)
        self.assertEqual("", result.stdout)
        self.assertRegex(
            result.stderr,
            r"^<stdin>:1:10: `dataDir` .*\n<stdin>:2:1: unknown key `foo`\n$",
        )

    def test_json(self) -> None:
        """As JSON an error has its parts."""
        text = f"foo: 2\n{_EXPLICIT}"
        result = self.run_config("check", "--json", "-c", "-", text=text)
        self.assertEqual(2, result.exit_code)
        self.assertEqual(
            {
                "ok": False,
                "errors": [
                    {
                        "file": "<stdin>",
                        "line": 1,
                        "column": 1,
                        "key": "foo",
                        "message": "unknown key `foo`",
                        "suggestion": "",
                    }
                ],
                "warnings": [],
            },
            json.loads(result.stdout),
        )

    def test_missing_file(self) -> None:
        """A named file that is missing is wrong usage."""
        result = self.run_config("show", "-c", "/nonexistent/e2d.yaml")
        self.assertEqual(2, result.exit_code)
        self.assertEqual(
            "/nonexistent/e2d.yaml: there is no such file\n", result.stderr
        )

    def test_show(self) -> None:
        """The effective configuration is YAML that is ok."""
        shown = self.run_config("show", "-c", "-").stdout
        self.assertIn("clientAddr: 127.0.0.1:1\n", shown)
        self.assertEqual("ok\n", self.run_config("check", "-c", "-", text=shown).output)

    def test_show_json(self) -> None:
        """The same as JSON, secrets as stars."""
        text = _EXPLICIT + "gossip: {keys: [MDEyMzQ1Njc4OWFiY2RlZg==]}"
        result = self.run_config("show", "--json", "-c", "-", text=text)
        self.assertEqual(["***"], json.loads(result.stdout)["gossip"]["keys"])
        self.assertNotIn("MDEyMzQ1", result.output)

    def test_show_interval(self) -> None:
        """JSON always has it. In YAML it would put an end to hourly snapshots."""
        beta = _EXPLICIT + "apiVersion: e2d.crit.sh/v1beta1\n"
        for text, value in ((beta, "1m"), (beta + "snapshot: {interval: 5m}", "5m")):
            shown = self.run_config("show", "--json", "-c", "-", text=text).stdout
            self.assertEqual(value, json.loads(shown)["snapshot"]["interval"])
        shown = self.run_config("show", "-c", "-", text=beta).stdout
        self.assertNotIn("interval", yaml.safe_load(shown)["snapshot"])

    def test_schema(self) -> None:
        """The schema is JSON."""
        made = json.loads(self.run_config("schema").stdout)
        self.assertEqual("object", made["type"])


class CertificateTests(SynchronousTestCase):
    """``check`` also looks at certificates."""

    def setUp(self) -> None:
        """A CA and its certificates, for loopback."""
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.now = datetime.now(UTC)  # noqa: TID251 - the command looks at the real date
        self.authority = TestAuthority.make(self.directory, self.now)
        for name in ("server", "peer", "client"):
            self.authority.issue(name)
        self.text = (
            f"{_EXPLICIT}dataDir: {self.directory}/data\n"
            f"caCert: {self.authority.ca}\ngossip: {{insecure: true}}\n"
        )

    def check(self) -> Result:
        """Check a configuration with these certificates."""
        return _runner().invoke(config, ["check", "-c", "-"], input=self.text)

    def test_certificates_that_fit(self) -> None:
        """Certificates that fit cause no messages."""
        result = self.check()
        self.assertEqual(
            ("ok\n", "", 0), (result.stdout, result.stderr, result.exit_code)
        )

    def test_pem_that_etcd_cannot_read(self) -> None:
        """A byte-order mark and CR line ends are errors; CRLF is none."""
        for name in ("ca.crt", "server.crt", "server.key"):
            path = self.directory / name
            pem = path.read_bytes()
            for content in (b"\xef\xbb\xbf" + pem, pem.replace(b"\n", b"\r")):
                path.write_bytes(content)
                result = self.check()
                self.assertEqual(2, result.exit_code)
                self.assertRegex(result.stderr, f"{name}.*byte-order mark")
            path.write_bytes(pem.replace(b"\n", b"\r\n"))
            self.assertEqual(0, self.check().exit_code)

    def test_a_certificate_that_expired(self) -> None:
        """An expired certificate is an error."""
        self.authority.issue("server", until=self.now - timedelta(hours=1))
        result = self.check()
        self.assertEqual(("", 2), (result.stdout, result.exit_code))
        self.assertIn(
            f"{self.directory}/server.crt contains a certificate", result.stderr
        )
        self.assertIn("that names 127.0.0.1, may be used", result.stderr)

    def test_files_of_another_user(self) -> None:
        """Files that only e2d's user can read are warnings."""
        self.authority.issue("server", until=self.now - timedelta(hours=1))
        self.patch(os, "access", lambda _path, _mode: False)
        result = self.check()
        self.assertEqual(("ok\n", 0), (result.stdout, result.exit_code))
        self.assertIn(f"warning: <stdin>: {self.directory}/server.crt", result.stderr)

    def test_files_of_another_machine(self) -> None:
        """Files that may be on another machine are warnings."""
        (self.directory / "server.crt").unlink()
        result = self.check()
        self.assertEqual(("ok\n", 0), (result.stdout, result.exit_code))
        self.assertIn(f"{self.directory}/server.crt does not exist", result.stderr)

    def test_junk_key_of_the_ca(self) -> None:
        """A ``caKey`` that is here and holds no key is an error, said once."""
        key = self.directory / "ca.key"
        key.write_text("junk")
        key.chmod(0o600)
        self.text += f"caKey: {key}\n"
        for gone in ("nothing", "server.crt", "ca.crt"):
            (self.directory / gone).unlink(missing_ok=True)
            result = self.check()
            self.assertEqual(("", 2), (result.stdout, result.exit_code))
            self.assertEqual(result.stderr.count(str(key)), 1, result.stderr)

    def test_key_of_another_ca(self) -> None:
        """It is a warning while the certificates work, and an error without them."""
        other = self.directory / "other"
        other.mkdir()
        TestAuthority.make(other, self.now).issue("server")
        key = other / "server.key"
        key.chmod(0o600)
        self.text += f"caKey: {key}\n"
        for gone, code in (("nothing", 0), ("server.*", 2), ("[pc][el]*", 2)):
            for each in self.directory.glob(gone):
                each.unlink()
            result = self.check()
            self.assertEqual(result.exit_code, code, result.stderr)
            self.assertEqual(result.stderr.count(str(key)), 1, result.stderr)

    def test_key_of_the_ca_elsewhere(self) -> None:
        """A ``caKey`` that may be on another machine is a warning."""
        self.text += f"caKey: {self.directory}/missing.key\n"
        result = self.check()
        self.assertEqual(("ok\n", 0), (result.stdout, result.exit_code))
        self.assertIn("missing.key does not exist", result.stderr)

    def test_junk_keys_of_gossip(self) -> None:
        """So is a ``gossip.keysFile``, with which the daemon would not start."""
        keys = self.directory / "gossip.keys"
        text = f"gossipAddr: 127.0.0.1:3\ngossip: {{keysFile: {keys}}}"
        self.text = _EXPLICIT + text
        self.assertEqual(self.check().exit_code, 0)
        keys.write_text("junk")
        result = self.check()
        self.assertEqual(2, result.exit_code)
        self.assertIn(f"gossip.keysFile {keys}", result.stderr)


class PackagedTests(SynchronousTestCase):
    """Without ``-c``, on a machine with the package."""

    def setUp(self) -> None:
        """Given an empty working directory, and the package's file with an error."""
        self.etc = Path(self.mktemp()).absolute()
        (self.etc / "e2d").mkdir(parents=True)
        self.file = self.etc / "e2d" / "e2d.yaml"
        self.file.write_text(_PLACED + "foo: 1")
        self.patch(daemon_files, "ETC", str(self.etc))
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.etc)

    def test_checked(self) -> None:
        """The service's file is checked, and named."""
        result = _runner().invoke(config, ["check"])
        self.assertEqual(2, result.exit_code)
        self.assertEqual(
            f"reading {self.file}\n{self.file}:4:1: unknown key `foo`\n", result.stderr
        )

    def test_shown(self) -> None:
        """It is shown as well."""
        self.file.write_text(_PLACED)
        self.assertIn("Addr: 127.0.0.1:2\n", _runner().invoke(config, ["show"]).stdout)

    def test_snapshot_commands(self) -> None:
        """Those that destroy nothing read it; the others have to be given it."""
        for words, reads in [
            ("save", True), ("list", True), ("show", True), ("verify", True),
            ("fetch --output x", True), ("restore", False), ("prune", False),
            ("rekey", False),
        ]:  # fmt: skip
            result = _runner().invoke(snapshot, words.split())
            self.assertEqual(2, result.exit_code, words)
            self.assertEqual(reads, f"reading {self.file}" in result.stderr, words)

    def test_file_is_asked_for(self) -> None:
        """A command asks for ``-c`` only if it has read no file."""
        self.file.write_text(_PLACED)
        for name in ("restore", "prune", "rekey"):
            error = _runner().invoke(snapshot, [name]).stderr
            self.assertRegex(error, "no configuration file.* -c FILE")
        for words in (["list"], ["prune", "-c", str(self.file)]):
            error = _runner().invoke(snapshot, words).stderr
            self.assertIn("snapshot.file is not set", error)
            self.assertNotIn("-c FILE", error)

    def test_relative_paths(self) -> None:
        """They are followed only in the service's directory, or with ``-c``."""
        self.patch(commands, "SERVICE_DATA", str(self.file.parent))
        for text, key in [
            (_EXPLICIT, "dataDir"),
            (_PLACED + "snapshot: {file: file://backups/}", "snapshot.file"),
            (_PLACED + "snapshot: {keyFiles: [/a.key, b.key]}", "snapshot.keyFiles"),
        ]:
            self.file.write_text(text)
            error = self.assertRaises(WrongUsage, commands.file_or_default, None)
            self.assertRegex(error.message, rf"\({key}\).* in {self.file.parent}$")
        self.assertEqual(commands.file_or_default(str(self.file)), str(self.file))
        os.chdir(self.file.parent)
        self.assertIn("reading", _runner().invoke(config, ["show"]).stderr)

    def test_portable_paths(self) -> None:
        """They start at the file's directory, so the command works anywhere."""
        self.file.write_text(_BETA + _EXPLICIT + "portable: true\ncaCert: ca.crt")
        self.assertIn("reading", _runner().invoke(config, ["show"]).stderr)

    def test_certificates(self) -> None:
        """Its certificates are shown, unless the working directory has some."""
        self.file.write_text(f"{_PLACED}caCert: {self.etc}/pki/ca.crt")
        _runner().invoke(certs, ["init", "--cert-dir", "pki"])
        self.assertIn("pki/ca.crt", _runner().invoke(certs, ["show"]).stdout)
        Path("client.crt").touch()
        self.assertNotIn("pki/ca.crt", _runner().invoke(certs, ["show"]).stdout)

    def test_snapshot_in_a_file(self) -> None:
        """It can be checked by a user who may not read the service's file."""
        Path("copy.db").touch()
        self.file.write_text("[")
        self.assertIsNone(
            configuration_or_default(None, needs.OPEN, "copy.db").snapshot.file
        )
        self.assertRaises(
            WrongUsage, configuration_or_default, None, needs.OPEN, "3fa2"
        )

    def test_the_working_directory_comes_first(self) -> None:
        """A ``config.yaml`` is what ``e2d run`` would read here."""
        Path("config.yaml").write_text(_PLACED)
        self.assertEqual("ok\n", _runner().invoke(config, ["check"]).stdout)

    def test_variables_come_first(self) -> None:
        """So are the variables of Go e2d."""
        result = _runner().invoke(config, ["show"], env={"E2D_DATA_DIR": "/x"})
        self.assertNotIn(str(self.file), result.stderr)

    def test_credentials_are_no_settings(self) -> None:
        """A shell with the service's credentials still finds its file."""
        result = _runner().invoke(config, ["show"], env={"E2D_DO_SPACES_KEY": "k"})
        self.assertIn(f"reading {self.file}", result.stderr)

    def hints(self, *typed: str, socket: str = PACKAGED_SOCKET) -> list[str]:
        """The options in three hints of ``e2d status``, from the file's daemon."""
        with status.make_context("status", list(typed)):
            advise_for(Target(socket=socket, config=str(self.file)))
            advice = Advice(*map(Command, _HINTS))
            return [" ".join(c.selector) for c in commands_of(completed(advice))]

    def test_hints(self) -> None:
        """Only a restore names the service's file, whatever was typed."""
        for typed in ([], ["-c", str(self.file)], ["--socket", PACKAGED_SOCKET]):
            self.assertEqual(self.hints(*typed), ["", "", f"-c {self.file}"])

    def test_hints_after_a_pipe(self) -> None:
        """The next command could not read it again."""
        os.mkfifo("pipe")
        self.assertEqual(self.hints("-c", "pipe"), ["-c CONFIG"] * 3)

    def test_hints_beside_another_file(self) -> None:
        """All name it if a plain command would read ``config.yaml``."""
        Path("config.yaml").write_text(_PLACED)
        self.assertEqual(self.hints("-c", str(self.file)), [f"-c {self.file}"] * 3)

    def test_hints_of_a_daemon_started_by_hand(self) -> None:
        """Its socket is named, unless it was found without an option."""
        hints = self.hints("-c", str(self.file), socket="/a.sock")
        self.assertEqual(hints[:2], ["--socket /a.sock", ""])
        self.assertEqual(self.hints(socket="/a.sock")[:2], ["", ""])

    def test_not_edited(self) -> None:
        """A file that was never edited fails the check, and defaults are shown."""
        self.file.write_text(_PLACED + "requiredClusterSize: CHOOSE")
        self.assertIn("CHOOSE", _runner().invoke(config, ["check"]).stderr)
        self.assertEqual(0, _runner().invoke(config, ["show"]).exit_code)

    def test_the_file_of_go_e2d(self) -> None:
        """Beside one that was never edited, the service reads the older file."""
        self.file.write_text("requiredClusterSize: CHOOSE")
        (self.etc / "e2d.yaml").write_text(_PLACED)
        result = _runner().invoke(config, ["check"])
        self.assertEqual(f"reading {self.etc}/e2d.yaml\n", result.stderr)
