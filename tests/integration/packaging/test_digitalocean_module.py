"""What OpenTofu makes of DigitalOcean's module. tests/debian boots its droplets."""

from __future__ import annotations

import json
from pathlib import Path

import yaml

from e2d.archive.names import PERMIT
from e2d.config import HostFacts, load
from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.clouds.digitalocean import VPC, Account
from tests.harness.clouds.discovery_sources import TOKEN
from tests.harness.clouds.opentofu import Tofu, TofuFailed
from tests.harness.nodes.releases import PREVIOUS
from tests.options import long

STORE = f"e2d-orders-{VPC[:8]}-backups"


def planned(tofu: Tofu, *options: str) -> dict[str, dict]:
    """The resources that an apply would change, as they would be afterwards."""
    tofu.run("plan", "-out=plan", *options)
    changes = json.loads(tofu.run("show", "-json", "plan"))["resource_changes"]
    return {
        item["address"]: item["change"]["after"]
        for item in changes
        if item["change"]["actions"] != ["no-op"]
    }


class ModuleTests(SynchronousTestCase):
    """The package is a few bytes."""

    def setUp(self) -> None:
        """Open an account."""
        self.account = Account(self)
        self.package = Path(self.mktemp(), "e2d_1_amd64.deb").absolute()
        self.package.parent.mkdir()
        self.package.write_text("first")

    def assert_refused(self, tofu: Tofu, name: str, value: object) -> None:
        """The module's own check stops a plan with this value."""
        text = value if isinstance(value, str) else json.dumps(value)
        error = self.assertRaises(TofuFailed, tofu.run, "plan", f"-var={name}={text}")
        self.assertRegex(str(error), f"(condition failed|Invalid value for).*{name}")

    def test_example(self) -> None:
        """It plans three droplets, and calls the module as the manual does."""
        tofu = self.account.module(self.package, "digitalocean/example")
        tofu.variables["ssh_key"] = "1"
        self.assertIn("module.etcd.digitalocean_droplet.node[2]", tofu.run("plan"))
        call = blocks("digitalocean", "terraform")[0].strip()
        example = (tofu.directory / "main.tf").read_text()
        self.assertIn(call.replace("./e2d/deploy/digitalocean", "./.."), example)

    @long
    def test_example_destroyed(self) -> None:
        """It says how to log in, and a destroy leaves only the VPC."""
        tofu = self.account.module(self.package, "digitalocean/example")
        outputs = tofu.apply(ssh_key="1")
        login, node = self.account.droplets()[-1], outputs["nodes"][0]
        self.assertEqual((login["name"], login["vpc_uuid"]), ("orders-login", VPC))
        command = f"ssh -J root@192.0.2.{login['id']} root@{node}"
        self.assertEqual(outputs["login"][0], command)
        tofu.run("destroy", "-auto-approve")
        left = [kind for kind, known in self.account.resources.items() if known]
        self.assertEqual(left, ["vpcs"])

    @long
    def test_example_without_vpc(self) -> None:
        """The plan says how to create it."""
        self.account.resources["vpcs"].clear()
        tofu = self.account.module(self.package, "digitalocean/example")
        error = self.assertRaises(TofuFailed, tofu.run, "plan", "-var=ssh_key=1")
        self.assertIn("doctl vpcs create", str(error))

    @long
    def test_balancer_without_address(self) -> None:
        """No droplet is made whose certificate the clients would refuse."""
        self.account.balancer_ip = ""
        error = self.assertRaises(TofuFailed, self.account.module(self.package).apply)
        self.assertIn("no address", str(error))
        self.assertNotIn("droplets", self.account.resources)

    def flags(self, tofu: Tofu, **etcd: object) -> dict[str, str]:
        """The flags that a new droplet's e2d would read, given these settings."""
        tofu.variables["settings"] = {"etcd": etcd} if etcd else {}
        tofu.run("apply", "-auto-approve", "-replace=digitalocean_droplet.node[0]")
        files = yaml.safe_load(self.account.droplets()[0]["user_data"])["write_files"]
        [text] = (file["content"] for file in files if file["path"].endswith(".yaml"))
        loaded = load(text, source="user data", host=HostFacts(host_ip="10.77.0.9"))
        return dict(loaded.configuration.etcd.extra_args)

    @long
    def test_quiet_watches(self) -> None:
        """Etcd reports progress twice a minute, unless the settings name that flag."""
        tofu, flag = self.account.module(self.package), "watch-progress-notify-interval"
        self.assertEqual(self.flags(tofu), {flag: "25s"})
        self.assertEqual(
            self.flags(tofu, extraArgs=["--max-txn-ops=9"]),
            {flag: "25s", "max-txn-ops": "9"},
        )
        self.assertEqual(self.flags(tofu, extraArgs={flag: "5s"}), {flag: "5s"})

    @long
    def test_bad_input(self) -> None:
        """It is refused before anything is created."""
        tofu = self.account.module(self.package)
        arm64 = self.package.with_name("e2d_1_arm64.deb")
        arm64.touch()
        self.assert_refused(tofu, "package", str(arm64))
        self.assert_refused(tofu, "client_cidrs", [])
        self.assert_refused(tofu, "ssh_keys", [])
        self.assert_refused(tofu, "discovery_token", "")
        self.assert_refused(tofu, "ca_cert", "without a key")
        self.assert_refused(tofu, "settings", {"clientAddr": "0.0.0.0:2379"})

    @long
    def test_exposure(self) -> None:
        """The user data has no key but the bucket's, and few ports are open."""
        self.account.module(self.package).apply()
        user_data = self.account.droplets()[0]["user_data"]
        self.assertNotRegex(user_data, f"PRIVATE KEY|{TOKEN}|readwrite")
        [firewall] = self.account.resources["firewalls"].values()
        admitted = {
            rule["ports"]: rule["sources"]["addresses"]
            for rule in firewall["inbound_rules"]
            if rule["sources"].get("addresses")
        }
        self.assertEqual(admitted, {"22": ["10.77.0.0/24"], "2379": ["10.77.0.0/24"]})

    def stored(self) -> list[str]:
        """The names of the objects in the bucket of the backups."""
        listed = self.account.spaces().list_objects_v2(Bucket=STORE)
        return [one["Key"] for one in listed.get("Contents", ())]

    @long
    def test_permit_once(self) -> None:
        """The permit outlasts a failed apply, and is not written again once used."""
        tofu = self.account.module(self.package)
        address, self.account.balancer_ip = self.account.balancer_ip, ""
        self.assertRaises(TofuFailed, tofu.apply)
        self.account.balancer_ip = address
        tofu.run("apply", "-auto-approve", "-replace=digitalocean_loadbalancer.etcd")
        self.assertEqual(self.stored(), [f"backups/{PERMIT}"])
        self.assertIn("requireSnapshot", self.account.droplets()[0]["user_data"])
        self.account.spaces().delete_object(Bucket=STORE, Key=f"backups/{PERMIT}")
        tofu.apply()
        self.assertEqual(self.stored(), ["permit-used"])
        self.assertEqual(planned(tofu), {})

    @long
    def test_after_1_6(self) -> None:
        """The store of an existing cluster gets no permit."""
        tofu = self.account.module(self.package)
        with tofu.as_of(PREVIOUS, "buckets.tf", "main.tf"):
            main = tofu.directory / "main.tf"  # the old provider lacks this argument
            main.write_text(main.read_text().replace("graceful_shutdown = true", ""))
            tofu.apply()
        tofu.apply()
        self.assertEqual(self.stored(), ["permit-used"])

    @long
    def test_changes(self) -> None:
        """A change touches no droplet or volume, but the ones that are replaced."""
        tofu = self.account.module(self.package)
        tofu.apply()
        self.assertEqual(planned(tofu), {})
        self.assert_refused(tofu, "name", "other")
        self.assert_refused(tofu, "region", "ams3")
        self.assert_refused(tofu, "vpc_id", VPC.replace("5", "6"))
        self.package.write_text("second")
        tofu.variables |= {
            "image_id": "debian-12-x64",
            "instance_type": "c-4",
            "disk_gib": 20,
            "ssh_keys": ["2"],
            "settings": {"recovery": {"maxAge": "1h"}},
        }
        package = "digitalocean_spaces_bucket_object.package"
        self.assertEqual(set(planned(tofu)), {package})
        volume = "digitalocean_volume.node[1]"
        changes = planned(tofu, f"-replace={volume}")
        droplet = changes.pop("digitalocean_droplet.node[1]")
        self.assertEqual(set(changes), {package, volume})
        self.assertEqual((droplet["image"], droplet["size"]), ("debian-12-x64", "c-4"))
        self.assertEqual(changes[volume]["size"], 20)
