"""``e2d init`` without a store or an etcd, and the files that it writes."""

import errno
import os
import pwd
import re
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.init import files, instructions, settings, store
from e2d.cli.init.command import init
from e2d.cli.init.service_needs import service_needs
from e2d.config import load
from e2d.discovery import host
from e2d.host.facts import host_facts
from e2d.interfaces import StoreError
from e2d.pki.certificates import certificates_in
from e2d.snapshots import plugins
from e2d.support.config_directory import directory_of
from e2d.support.exposure import exposure_warnings
from tests.config.machines import machine
from tests.options import slow


class InitTests(SynchronousTestCase):
    """The options of a cluster."""

    def setUp(self):
        """Choose a directory that does not exist yet, on an imagined machine."""
        self.imagine("eth0 10.0.0.1/24")
        self.out = Path(self.enterContext(TemporaryDirectory())) / "my cluster"

    def imagine(self, *lines, **names):
        """Have these addresses, and resolve these names."""
        facts = machine(*lines, peers=tuple(names), names=names)
        self.patch(host, "interface_addresses", lambda: facts.addresses)
        self.patch(host, "source_towards", facts.sources.get)
        self.patch(host, "resolve", lambda *_: facts.resolved)

    def init(self, words=""):
        """Run the command."""
        arguments = ["--store=none", *words.split(), "--out-dir", str(self.out)]
        return CliRunner().invoke(init, arguments, catch_exceptions=False)

    def written(self, words="", change=str, warned: tuple[str, ...] = ()):
        """The configuration that it writes, which has no warning."""
        self.out /= "next"
        done = self.init(words)
        self.assertEqual(done.exit_code, 0, done.output)
        text = change((self.out / "node/e2d.yaml").read_text())
        loaded = load(text, source="", host=host_facts("10.0.0.1"), directory="/x")
        warnings = [*loaded.warnings, *exposure_warnings(loaded)]
        self.assertEqual(tuple(warning.key for warning in warnings), warned)
        return loaded.configuration

    def contents(self):
        """All files."""
        return {p: p.read_bytes() for p in self.out.rglob("*") if p.is_file()}

    def test_single(self):
        """Without options it is one node with TLS. It says that backups are off."""
        said = self.init().output
        self.assertIn("NO BACKUPS", said)
        self.assertIn(f"e2d run -c '{self.out}/node/e2d.yaml'\n", said)
        node = self.written()
        self.assertEqual((node.required_cluster_size, node.tls), (1, True))
        self.assertEqual(node.certs.client_common_name, "e2d")
        self.assertTrue(node.certs.json_gateway)

    def test_store_is_a_choice(self):
        """Without ``--store`` nothing is written, and an agent needs a real one."""
        done = CliRunner().invoke(init, ["--out-dir", str(self.out)])
        self.assertEqual((done.exit_code, self.out.exists()), (2, False))
        self.assertIn("--store none", done.output)
        self.assertIn("--agent needs --store", self.init("--agent").output)

    def test_passwords(self):
        """Root's password is private, is kept, and is never printed."""
        said = self.init("--passwords").output
        password = self.out / "node/pki/password"
        self.assertRegex(password.read_text(), r"^[0-9a-f]{32}\Z")
        self.assertEqual(password.stat().st_mode & 0o777, 0o600)
        kept = self.out / "keep/node/pki/password"
        self.assertEqual(kept.read_text(), password.read_text())
        self.assertNotIn(password.read_text(), said)
        self.assertEqual(os.listdir(self.out / "keep/client"), ["ca.crt"])
        node = self.written("--passwords")
        self.assertTrue(node.certs.wants_passwords_only and node.etcd.auth.enable)
        self.assertEqual(node.etcd.auth.root_password_file, "/x/pki/password")

    def test_purpose(self):
        """The files say for how many machines they are, and what a loss leads to."""
        for words, is_single in (("", True), ("--peers 10.0.0.1", False)):
            self.out /= "next"
            said = self.init(words).output
            text = (self.out / "node/e2d.yaml").read_text()
            readme = (self.out / "keep/README").read_text()
            for told in (said, text, readme):
                self.assertEqual("ONE machine" in told, is_single)
            self.assertEqual("every machine" in text, not is_single)
            self.assertIn("EMPTY", readme)

    def test_in_image(self):
        """In the image, the steps are for containers, and its own files are no data."""
        root = Path(__file__).parents[2]
        self.assertIn("E2D_IN_IMAGE=1", (root / "packaging/Containerfile").read_text())
        self.patch(instructions, "SERVICE_DATA", str(self.out))
        runner = CliRunner(env={"E2D_IN_IMAGE": "1"})
        said = runner.invoke(init, ["--store=none", "--out-dir", str(self.out)]).output
        [page] = (word for word in said.split() if word.endswith(".rst"))
        self.assertTrue((root / page).exists())
        self.assertNotIn(f"WARNING: {self.out}", said)
        self.assertNotIn("systemctl", said + (self.out / "keep/README").read_text())

    def in_compose(self, words="--peers etcd-0"):
        """Run the command as the service ``init`` of the project ``two``."""
        volumes = f"{self.out.parent}/0 {self.out.parent}/1"
        variables = {"E2D_COMPOSE_PROJECT": "two", "E2D_COMPOSE_VOLUMES": volumes}
        runner = CliRunner(env=variables)
        arguments = ["--store=none", *words.split(), "--out-dir", str(self.out)]
        return runner.invoke(init, arguments)

    def test_in_compose(self):
        """The steps are those of the project."""
        said = self.in_compose("--peers etcd").output
        self.assertIn("docker compose -p two up", said)
        readme = (self.out / "keep/README").read_text()
        self.assertIn("docker compose -p two exec etcd e2d status", readme)
        self.assertNotIn("systemctl", said + readme)

    def test_kept_keys(self):
        """In Compose, ``node/`` is made from ``keep/``, and requires a snapshot."""
        self.in_compose()
        kept = self.out / "keep/node/e2d.yaml"
        start = kept.read_text() + "\nsnapshot: {file: 'file:///b/'}\n"
        for recovery in (
            "",
            "recovery:\n  mode: survivor\n",
            "recovery: # a\n\n # b\n    requireSnapshot: false\n    mode: survivor",
        ):
            shutil.rmtree(self.out / "node")
            kept.write_text(start + recovery)
            self.assertIn("--new-cluster", self.in_compose().output)
            node = settings.checked((self.out / "node/e2d.yaml").read_text())
            self.assertTrue(node.recovery.require_snapshot)
            self.assertEqual(kept.read_text(), start + recovery)
        key = (self.out / "node/pki/ca.key").read_text()
        self.assertEqual(key, (self.out / "keep/node/pki/ca.key").read_text())
        before = self.contents()
        self.assertEqual(self.in_compose().exit_code, 1)
        self.assertEqual(self.contents(), before)

    def test_kept_keys_permit_nothing(self):
        """With an existing ``keep/``, the store is left without a permit."""
        self.in_compose()
        shutil.rmtree(self.out / "node")
        (backups := self.out.parent / "backups").mkdir()
        (backups / "new-cluster.json").write_text("{}")
        with (self.out / "keep/node/e2d.yaml").open("a") as file:
            file.write(f"snapshot: {{file: 'file://{backups}/'}}\n")
        done = self.in_compose(f"--peers etcd-0 --store {backups}")
        self.assertEqual((done.exit_code, os.listdir(backups)), (0, []))

    def test_unfit_keep(self):
        """Another cluster's ``keep/`` is refused, and so is one without its key."""
        self.in_compose()
        shutil.rmtree(self.out / "node")
        with (self.out / "keep/node/e2d.yaml").open("a") as file:
            file.write("snapshot: {file: 'file:///b/'}\n")
        self.assertIn("other nodes", self.in_compose("--peers db1").output)
        (self.out / "keep/node/pki/ca.key").unlink()
        self.assertIn("ca.key", self.in_compose().output)
        self.assertEqual(os.listdir(self.out), ["keep"])

    def beside_volume(self, files_in_volume):
        """Run ``init`` with its own ``keep/``, beside a volume with these files."""
        for name, content in files_in_volume.items():
            (path := self.out.parent / "1" / name).parent.mkdir(
                parents=True, exist_ok=True
            )
            path.write_bytes(content)
        shutil.rmtree(self.out / "node", ignore_errors=True)
        return self.in_compose()

    def test_keep_beside_data(self):
        """Only the ``keep/`` whose CA has signed the nodes' certificates is taken."""
        self.in_compose()
        with (self.out / "keep/node/e2d.yaml").open("a") as file:
            file.write("snapshot: {file: 'file:///b/'}\n")
        own = {"e2d/pki/peer.crt": (self.out / files.CLIENT_CERT).read_bytes()}
        other = {"e2d/pki/peer.crt": files.cluster_secrets()[files.CLIENT_CERT]}
        self.assertEqual(self.beside_volume(other).exit_code, 0)  # it only halted
        self.assertIn("does not use", self.beside_volume({"member/a": b""}).output)
        self.assertEqual(os.listdir(self.out), ["keep"])
        self.assertEqual(self.beside_volume(own).exit_code, 0)
        without_tls = {"data/member/a": b""}
        self.assertIn("does not use", self.beside_volume(without_tls).output)

    def test_readme_with_store(self):
        """With backups, it does not warn of an empty cluster."""
        members = settings.members(None, None, None)
        text = settings.cluster_text(None, members, {"file": "s3://bucket/a/"})
        self.assertNotIn("EMPTY", instructions.about_backups(settings.checked(text)))

    def test_client_expiry(self):
        """The output and the README have the last day of the client's certificate."""
        said = self.init().output
        [client] = certificates_in((self.out / "keep/client/client.crt").read_bytes())
        for text in (said, (self.out / "keep/README").read_text()):
            self.assertRegex(text, f"{client.not_valid_after_utc:%F}.*\n.*not renew")

    def test_ends_with_a_command(self):
        """The steps come last, also if only discovery knows the machines."""
        for words, last in (
            ("", "member list"),
            ("--discovery aws/tags=a=b --size 3", " e2d status"),
        ):
            self.out /= "next"
            self.assertRegex(self.init(words).output, f"{last}\n$")

    def test_client_key_for_java(self):
        """The client's key is in PKCS #8, the only form that Netty reads."""
        self.init()
        key = (self.out / "keep/client/client.key").read_text()
        self.assertIn("BEGIN PRIVATE KEY", key)

    def test_discovery_with_proxy(self):
        """The user learns that a cloud's API is not asked through it."""
        self.patch(os, "environ", {"https_proxy": "http://proxy.test"})
        said = self.init("--discovery aws/tags=a=b --size 3").output
        self.assertIn("IGNORES your proxy", said)

    def test_store_later(self):
        """The commented sections give encrypted backups, and require them."""
        node = self.written(change=lambda text: re.sub(r"(?m)^#(?! \S)", "", text))
        self.assertTrue(node.recovery.require_snapshot)
        self.assertTrue(node.snapshot.encryption)
        self.assertEqual(node.snapshot.key_files, ("/x/pki/escrow.pub",))

    def test_survivor(self):
        """Survivors recover only with a store, whose heartbeat shows a partition."""
        members = settings.members("a,b,c", None, None)
        for keys, mode in (({"file": "s3://bucket/a/"}, "survivor"), ({}, "snapshot")):
            node = settings.checked(settings.cluster_text(None, members, keys))
            self.assertEqual(node.recovery.mode.value, mode)

    def test_on_damage(self):
        """Only a single node with a store restores damaged data by itself."""
        store = {"file": "s3://bucket/a/"}
        cases = ((None, store, "restore"), (None, {}, "halt"), ("a,b,c", store, "halt"))
        for peers, keys, wanted in cases:
            text = settings.cluster_text(
                None, settings.members(peers, None, None), keys
            )
            self.assertEqual(settings.checked(text).recovery.on_damage.value, wanted)

    def test_peers(self):
        """Names are certified, a common port is used, and text stays text."""
        node = self.written("--name 010 --peers a.example:80,[fd00::1]:80,10.0.0.1:80")
        self.assertEqual((node.cluster_name, node.required_cluster_size), ("010", 3))
        self.assertEqual(node.certs.alt_names, ("a.example",))
        self.assertEqual(str(node.gossip.listen), "10.0.0.1:80")

    @slow
    def test_network(self):
        """The key is written while the network is down, and the wait is announced."""
        self.imagine()
        self.assertRegex(self.init("--network wg0").output, "waiting.*interface wg0")
        self.assertEqual(self.written("--network wg0").network, "wg0")
        node = self.written("--network 10.9.0.0/24 --peers 10.9.0.1,b,c")
        self.assertEqual(str(node.network), "10.9.0.0/24")

    def test_guess(self):
        """With two networks and no hint, it names the option."""
        self.imagine("eth0 198.51.100.1/24", "wg0 10.9.0.1/24")
        self.assertRegex(self.init().output, "use 198.51.100.1.*--network")

    @slow
    def test_own_name(self):
        """The client is not sent to what this machine takes its own name for."""
        for own in ("127.0.1.1", "::1", "198.51.100.1", "fe80::1 10.9.0.1"):
            self.out /= "next"
            lines = ("eth0 198.51.100.1/24", "wg0 10.9.0.1/24")
            self.imagine(*lines, a=own, b="10.9.0.2", c="10.9.0.3")
            said = self.init("--peers a,b,c --network wg0").output
            self.assertIn("would use 10.9.0.1", said)
            self.assertIn(" https://10.9.0.1:2379,https://b:2379,https://c:2379 ", said)

    @slow
    def test_discovery(self):
        """Each provider gets the key that it needs."""
        for option, key, value in (
            ("aws/autoscaling-group", "matches", ()),
            ("aws/tags=role=etcd", "matches", (("role", "etcd"),)),
            ("digitalocean/tags=etcd", "matches", (("etcd", ""),)),
            ("dns=etcd.example", "name", "etcd.example"),
            ("exec=/bin/peers", "command", ("/bin/peers",)),
            ("file=/srv/peers", "file", "/srv/peers"),
        ):
            # Without a store, aws/tags can overlook a stopped cluster.
            warned = ("discovery.type",) if option.startswith("aws/tags") else ()
            node = self.written(f"--size 5 --discovery {option}", warned=warned)
            self.assertEqual(getattr(node.discovery, key), value)

    def test_wrong_usage(self):
        """One line names the option, and nothing is written."""
        for words, expected in {
            "--peers a,b": "--peers has 2 machines",
            "--peers a,b,a": "a:7980 twice",
            "--peers a,b,10.0.0.300": "--peers: .*neither",
            "--store s3:/b/x": "--store: ",
            "--peers ,": "--peers is empty",
            "--peers a,b,c:x": "--peers: `c:x`",
            "--peers a:2380,b:2380,c:2380": "--peers: .*gossip",
            "--peers a --discovery dns": "not both",
            "--peers a --size 4": "--size: ",
            "--size 3": "needs --peers",
            "--discovery dns=a": "needs --size",
            "--discovery dns --size 3": "dns=NAME",
            "--discovery aws --size 3": "--discovery: .*aws/tags",
            "--network 10.9.0.1": "--network: .*prefix",
            "--network 10.9.0.0/33": "--network: ",
            "--network=": "--network: ",
            "--network 10.9.0.0/24 --peers 10.8.0.1": "outside.*--network",
            "--agent --network wg0": "takes no",
            "--name a/b": "--name: ",
            "--store ftp://a": "--store: ",
            "--agent": "needs --store",
            "--agent --size 3": "takes no",
        }.items():
            done = self.init(words)
            self.assertRegex(done.output, rf"\AError: .*{expected}.*\n\Z")
            self.assertEqual((done.exit_code, self.out.exists()), (2, False), words)

    def test_overwrites_nothing(self):
        """Not even after keep/ was moved away."""
        self.init()
        (self.out / "keep").rename(self.out / "safe")
        before = self.contents()
        self.assertEqual(self.init().exit_code, 1)
        self.assertEqual(self.contents(), before)

    def test_keys_in_the_store(self):
        """The keys must not lie beside the backups."""
        done = self.init(f"--store {self.out.parent}")
        self.assertIn("would be in the store", done.output)
        self.assertFalse(self.out.exists())

    def test_service_has_data(self):
        """The warning stands before the command that would replace its keys."""
        self.patch(instructions, "SERVICE_DATA", str(self.out))
        self.assertRegex(self.init().output, "(?s)WARNING.*cp -r")

    def test_other_names(self):
        """A link leads to the same data, and a stream has no directory."""
        self.init()
        (self.out / "link").symlink_to("node")
        found = directory_of(f"{self.out}/link/e2d.yaml")
        self.assertEqual(found, str(self.out.resolve() / "node"))
        with open(f"{found}/e2d.yaml") as file:
            self.assertIsNone(directory_of(f"/dev/fd/{file.fileno()}"))

    def test_modes(self):
        """Keys are private under any umask, and the nodes get only the CA's."""
        self.addCleanup(os.umask, os.umask(0))
        self.init()
        keys = [p for p, content in self.contents().items() if b"PRIVATE" in content]
        self.assertEqual({p.stat().st_mode & 0o777 for p in keys}, {0o600})
        files = self.out.rglob("e2d.yaml")  # they may get passwords
        self.assertEqual([p.stat().st_mode & 0o777 for p in files], [0o600] * 2)
        on_nodes = [p.name for p in keys if p.is_relative_to(self.out / "node")]
        self.assertEqual(on_nodes, ["ca.key"])
        everything = [self.out, *self.out.rglob("*")]
        self.assertEqual([p for p in everything if p.stat().st_mode & 0o022], [])

    def test_broken_off(self):
        """A full disk or Ctrl-C leaves no key behind."""
        write = files.write_file
        for error in (OSError(errno.ENOSPC, "No space"), KeyboardInterrupt()):

            def failing(path, content, error=error):
                write(path, content)
                if path.endswith("escrow.key"):
                    raise error

            self.patch(files, "write_file", failing)
            self.assertEqual(self.init().exit_code, 1)
            self.assertEqual(list(self.out.iterdir()), [])


class EnvironmentTests(SynchronousTestCase):
    """What the user's variables and profile say is passed on. No store is asked."""

    def setUp(self):
        """Have a key, and no other variables."""
        self.root = Path(self.enterContext(TemporaryDirectory()))
        self.profile = self.root / "config"
        self.variables = {
            "AWS_ACCESS_KEY_ID": "name",
            "AWS_SECRET_ACCESS_KEY": "hidden",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": str(self.profile),
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "E2D_AZURE_CREDENTIALS_FILE": os.devnull,
        }
        self.patch(os, "environ", self.variables)

    def keys(self, url="s3://bucket/a/"):
        """The section snapshot."""
        return store.settings_for(url, self.root)

    def needs(self, url="s3://bucket/a/"):
        """What the service needs beside that, which has no secret."""
        members = settings.members(None, None, None)
        text = settings.cluster_text(None, members, self.keys(url))
        needs = service_needs(settings.checked(text))
        self.assertNotIn("hidden", text + repr(needs))
        return needs

    def test_profile(self):
        """The settings have the precedence that botocore gives them."""
        self.profile.write_text(
            "[default]\nregion=r1\nendpoint_url=http://all.test\nservices=own\n"
            "s3=\n addressing_style=virtual\n"
            "[services own]\ns3=\n endpoint_url=http://s3.test\n"
        )
        expected = {"endpoint": "http://s3.test", "region": "r1", "pathStyle": False}
        self.assertEqual(self.keys()["s3"], expected)
        self.assertEqual(self.keys("https://a.test/b/")["s3"], {"pathStyle": False})
        self.variables["AWS_ENDPOINT_URL"] = "http://variable.test"
        self.assertEqual(self.keys()["s3"]["endpoint"], "http://variable.test")
        self.variables["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] = "true"
        self.assertNotIn("endpoint", self.keys()["s3"])

    def test_damaged_profile(self):
        """It is refused."""
        for text in ("junk", "[default]\ns3=junk"):
            self.profile.write_text(text)
            self.assertRaises(StoreError, self.keys)

    def test_ca_bundle(self):
        """Its certificates go into node/, but not a key beside them."""
        made = files.cluster_secrets()
        ca = made["node/pki/ca.crt"]
        (self.root / "ca").write_bytes(ca + made["node/pki/ca.key"])
        self.profile.write_text(f"[default]\nca_bundle={self.root}/ca")
        needs = self.needs()
        self.assertEqual(needs.files, {"node/pki/store-ca.crt": ca})
        self.assertEqual(needs.variables["AWS_CA_BUNDLE"], "/etc/e2d/pki/store-ca.crt")

    def test_loading_variables(self):
        """The steps say how to write them, and how a command gets them."""
        text = " ".join(instructions.needs_in_readme(self.needs()).split())
        self.assertRegex(text, r"without `export`.*set -a; \. /etc/e2d.conf")

    def test_proxy(self):
        """It is named without its login, and not for a directory."""
        self.variables["https_proxy"] = "http://me:a@hidden@proxy.test:3128"
        proxy = self.needs().variables["https_proxy"]
        self.assertEqual(proxy, "http://SECRET@proxy.test:3128")
        self.assertIsNone(self.needs("/mnt/backups"))

    def test_paths(self):
        """They become absolute, and those that the service cannot see are named."""
        self.patch(os, "getcwd", lambda: "/srv")
        self.variables |= {
            "SSL_CERT_DIR": "cas:/home/me/cas",
            "AZURE_STORAGE_ACCOUNT": "own",
            "AZURE_CLIENT_ID": "a",
            "AZURE_TENANT_ID": "b",
            "AZURE_FEDERATED_TOKEN_FILE": "../home/me/token",
        }
        self.patch(plugins, "find_spec", lambda name: name)  # Debian has no obstore
        needs = self.needs("az://box/a")
        self.assertEqual(needs.variables["SSL_CERT_DIR"], "/srv/cas:/home/me/cas")
        self.assertRegex(needs.credentials, "CANNOT see /home/me/cas.* /home/me/token")
        self.assertNotIn("/srv", needs.credentials)

    def test_closed_folder(self):
        """The service needs both r and x, as the owner, in the group or as anybody."""
        user = pwd.struct_passwd(("e2d", "", 700, 700, "", "", ""))
        self.patch(pwd, "getpwnam", lambda _: user)

        def may_list(mode, uid=0, gid=0):
            info = os.stat_result((mode, 0, 0, 0, uid, gid, 0, 0, 0, 0))
            return store.service_may_list(info)

        self.assertTrue(may_list(0o755))
        self.assertTrue(may_list(0o700, uid=700))
        self.assertTrue(may_list(0o750, gid=700))
        self.assertFalse(may_list(0o744))
        self.assertFalse(may_list(0o705, gid=700))

    def test_temporary_key(self):
        """The operator learns that it is no use to copy it."""
        self.variables["AWS_SESSION_TOKEN"] = "hidden"
        self.assertIn("expire", self.needs().credentials)

    def test_azure_account(self):
        """The URL gets the account, unless it cannot express the endpoint."""
        self.variables |= {"AZURE_STORAGE_ACCOUNT": "own", "AZURE_STORAGE_KEY": "a"}
        url = self.keys("az://box/a")["file"]
        self.assertEqual(url, "az://own.blob.core.windows.net/box/a/")
        self.variables["AZURE_STORAGE_ENDPOINT"] = "https://own.test/own"
        self.assertEqual(self.keys("az://box/a")["file"], "az://box/a/")
