"""Droplets that boot from the user data which DigitalOcean's module has made."""

from __future__ import annotations

from urllib.parse import urlsplit

from tests.debian.cloud_hosts import CloudTestCase
from tests.debian.hosts import Host
from tests.harness.clouds.digitalocean import SECRET, SPACES, Account
from tests.harness.clouds.discovery_sources import TOKEN
from tests.harness.clouds.opentofu import TofuFailed
from tests.harness.nodes.warnings import own_warnings
from tests.harness.packaging.bundle import dist_file
from tests.harness.watching import until
from tests.options import long, scaled


@long
class DropletTests(CloudTestCase):
    """The first droplet has Debian 12, and the others Debian 13."""

    server_name = SPACES

    def setUp(self) -> None:
        """Apply the module, and write a key."""
        super().setUp()
        self.account = Account(self)
        service = self.network.machine(101)
        with service.entered():
            self.metadata = f"http://{service.host}:{self.account.listen(service.host)}"
        with self.server.entered():
            self.account.listen(self.server.host, 443, self.tls)
        self.hosts: dict[int, Host] = {}
        self.volumes: dict[str, dict[str, str]] = {}
        self.account.shut_down = lambda number: self.hosts.pop(number).shut_down()
        self.tofu = self.account.module(dist_file("e2d_*_amd64.deb"))
        self.outputs = self.tofu.apply()
        self.boot_new()[0].sh("e2d etcdctl put kept yes")

    def boot_new(self) -> list[Host]:
        """Boot the new droplets, and wait until all three are members."""
        variables = [
            f"DIGITALOCEAN_API_URL=https://{self.server.host}",
            f"DIGITALOCEAN_METADATA_URL={self.metadata}",
            f"METADATA_SERVICES={urlsplit(self.metadata).netloc}",
        ]
        for droplet, release in zip(self.account.droplets(), (12, 13, 13), strict=True):
            if (number := droplet["id"]) in self.hosts:
                continue
            [volume] = droplet["volume_ids"]
            if volume not in self.volumes:
                name = self.account.resources["volumes"][volume]["name"]
                self.volumes[volume] = self.volume(f"scsi-0DO_Volume_{name}")
            seed = self.seed(droplet["name"], droplet["user_data"])
            files = seed | self.volumes[volume]
            self.hosts[number] = self.boot(number, release, files, variables)
        for host in self.hosts.values():
            self.wait_ready(host)
        return list(self.hosts.values())

    def wait_ready(self, host: Host) -> None:
        """Wait until it passes the balancer's health check."""
        [balancer] = self.account.resources["load_balancers"].values()
        check = balancer["health_check"]
        command = f"curl -f http://{host.machine.host}:{check['port']}{check['path']}"
        try:
            until(command, lambda: host.attempt(command).code == 0, scaled(150), poll=2)
        except AssertionError:
            self.fail(host.attempt("journalctl -n40 -u e2d-boot; e2d status").out)

    def assert_kept(self) -> None:
        """The first apply's client reads the key at all droplets, new ones too."""
        client = self.outputs["clients"]["client"]
        for host in self.boot_new():
            host.write("/root/ca", self.outputs["ca_cert"])
            host.write("/root/cert", client["cert"])
            host.write("/root/key", client["key"])
            host.wait(
                "cd; /usr/local/bin/etcdctl --cacert ca --cert cert --key key"
                f" --endpoints https://{host.machine.host}:2379 get kept | grep yes"
            )
        self.assertEqual(self.account.refused, [])

    def assert_closed(self, host: Host) -> None:
        """Nothing listens at all addresses, and other users read no secret."""
        host.wait(f"ss -Hltn | grep {host.machine.host}:22")
        for line in host.sh("ss -Hltun").splitlines():
            self.assertRegex(line.split()[4], r"^(127\.|10\.77\.|\[::1\])")
        ask = f"curl -fsS {self.metadata}/metadata/v1/id"
        host.sh(f"{ask}; runuser -u e2d -- {ask}")
        self.assertEqual(host.attempt(f"runuser -u nobody -- {ask}").code, 7)
        search = f"grep -rlsF -e {SECRET} -e {TOKEN} -e 'EC PRIVATE' /etc /run /var"
        self.assertEqual(host.attempt(f"runuser -u nobody -- {search}").out, "")

    def lose(self, count: int) -> None:
        """Destroy droplets without notice, but not their volumes, and apply again."""
        for number in list(self.hosts)[:count]:
            self.hosts.pop(number).cut_power()
            del self.account.resources["droplets"][str(number)]
        self.tofu.apply()

    def test_healthy(self) -> None:
        """The cluster has backups and no warning, and is closed after a reboot too."""
        for host in list(self.hosts.values())[:2]:
            host.wait("e2d status --full | grep 'snapshots newest'")
            self.assertEqual(own_warnings(host.status()), [])
            balancer = urlsplit(self.outputs["endpoint"]).hostname
            host.sh(
                "cd /etc/e2d/pki\n"
                f"openssl verify -CAfile ca.crt -verify_ip {balancer} server.crt"
            )
            self.assert_closed(host)
            host.reboot()
            self.wait_ready(host)
            host.sh("mountpoint /var/lib/e2d; ! systemctl is-enabled e2d-boot")
            self.assert_closed(host)
        self.assert_kept()

    def test_replaced(self) -> None:
        """A node is replaced, and then one, two and all droplets are lost."""
        self.tofu.run("apply", "-auto-approve", "-replace=digitalocean_volume.node[1]")
        self.assert_kept()
        self.lose(1)
        self.assert_kept()
        self.lose(2)
        self.assert_kept()
        self.lose(3)
        self.assert_kept()

    def test_destroyed(self) -> None:
        """A destroy leaves the backups and their keys, and an apply restores them."""
        for host in self.hosts.values():
            host.wait("e2d status --full | grep 'snapshots newest'")
        error = self.assertRaises(TofuFailed, self.tofu.run, "destroy", "-auto-approve")
        self.assertIn("BucketNotEmpty", str(error))
        left = [kind for kind, known in self.account.resources.items() if known]
        self.assertEqual(left, ["vpcs"])  # the account had it before
        self.assertEqual(self.tofu.apply()["escrow_key"], self.outputs["escrow_key"])
        self.assert_kept()
        host = next(iter(self.hosts.values()))
        host.write("/root/escrow", self.outputs["escrow_key"])
        host.sh("set -a; . /etc/e2d.conf; e2d snapshot verify --key /root/escrow")
