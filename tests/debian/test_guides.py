"""The guides of the manual that begin with the package, on three machines."""

from __future__ import annotations

import json
import subprocess

from werkzeug.exceptions import NotFound
from werkzeug.middleware.shared_data import SharedDataMiddleware
from werkzeug.serving import make_server

from tests.debian.cloud_hosts import CloudTestCase
from tests.debian.hosts import SHARED, DebianTestCase, Host, package
from tests.docs.pages import blocks
from tests.harness.clouds.discovery_sources import serve
from tests.harness.manual.pages import Reader, Shell, steps_in
from tests.harness.nodes.warnings import own_warnings
from tests.harness.packaging.bundle import HOST, dist_file
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, start_s3
from tests.options import long
from tests.packaging.tree import ROOT

NUMBERS = (15, 16, 17)

PKI = "/etc/kubernetes/pki/etcd"

KUBEADM_CERTIFICATES = f"""
request="openssl req -x509 -newkey rsa:2048 -nodes -days 365"
cd {SHARED}
[ -e ca.key ] || $request -subj /CN=etcd-ca -keyout ca.key -out ca.crt
mkdir -p {PKI}; cp ca.key ca.crt {PKI}; cd {PKI}
for use in server peer; do
    $request -subj /CN=$name -CA ca.crt -CAkey ca.key -keyout $use.key -out $use.crt \
        -addext basicConstraints=CA:FALSE \
        -addext extendedKeyUsage=serverAuth,clientAuth \
        -addext subjectAltName=DNS:$name,DNS:localhost,IP:$own,IP:127.0.0.1,IP:::1
done
"""
"""As ``kubeadm init phase certs`` of 1.34 makes them."""

KUBEADM_POD = f"""
manifest=/etc/kubernetes/manifests/etcd.yaml
install -D /dev/null $manifest
systemd-run --unit pod --working-directory {PKI} etcd --name=$name \
    --data-dir=/var/lib/etcd --initial-cluster=$cluster --snapshot-count=10000 \
    --listen-client-urls=https://127.0.0.1:2379,https://$own:2379 \
    --advertise-client-urls=https://$own:2379 --listen-peer-urls=https://$own:2380 \
    --initial-advertise-peer-urls=https://$own:2380 \
    --listen-metrics-urls=http://127.0.0.1:2381 \
    --client-cert-auth=true --trusted-ca-file=ca.crt \
    --cert-file=server.crt --key-file=server.key \
    --peer-client-cert-auth=true --peer-trusted-ca-file=ca.crt \
    --peer-cert-file=peer.crt --peer-key-file=peer.key \
    --experimental-initial-corrupt-check=true \
    --experimental-watch-progress-notify-interval=5s
systemd-run sh -c "while [ -e $manifest ]; do sleep 2; done; systemctl stop pod"
"""
"""
The flags of ``kubeadm init phase etcd local``, by their names in etcd 3.5. No kubelet
runs here, so the last line does its part.
"""

PLAIN_SERVICE = """
cat >/etc/default/etcd <<END
ETCD_NAME=$name
ETCD_INITIAL_CLUSTER=$cluster
ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_ADVERTISE_CLIENT_URLS=http://$own:2379
ETCD_LISTEN_PEER_URLS=http://$own:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$own:2380
END
rm -r /var/lib/etcd/default
systemctl enable --now --no-block etcd
"""


def shell(host: Host) -> Shell:
    """Root's shell there."""

    def run(line: str) -> subprocess.CompletedProcess[str]:
        done = host.attempt(line)
        return subprocess.CompletedProcess(line, done.code, done.out)

    return run


def first_yaml(page: str) -> str:
    """The first file that a page shows, for the network of the tests."""
    return blocks(page, "yaml")[0].replace("10.0.2.", "10.77.0.")


@long
class TakeoverTests(DebianTestCase):
    """A cluster that was made without e2d keeps its members and its keys."""

    etcdctl = "etcdctl"

    def prepare(self, scheme: str, script: str) -> None:
        """Start etcd on the hosts with a script."""
        cluster = ",".join(f"n{n}={scheme}://10.77.0.{n}:2380" for n in NUMBERS)
        for number, host in zip(NUMBERS, self.hosts, strict=True):
            own = host.machine.host
            host.sh(f"name=n{number} own={own} cluster={cluster}\n{script}")
        for host in self.hosts:
            host.wait(f"{self.etcdctl} put kept yes")
        self.before = self.state(self.hosts[0])

    def state(self, host: Host) -> object:
        """The members, and a key with its revisions."""
        answer = json.loads(host.sh(f"{self.etcdctl} get kept -w json"))
        return host.sh(f"{self.etcdctl} member list"), answer["kvs"]

    def assert_same_cluster(self) -> None:
        """It is as before, and e2d has begun to manage it."""
        for host in self.hosts:
            host.wait(f"{self.etcdctl} get /.e2d/size | grep 3")
            self.assertEqual(self.state(host), self.before)

    def test_plain_etcd(self) -> None:
        """From Debian's service, and back."""
        reader = Reader(self, "from-plain-etcd")
        self.hosts = [self.installed(number) for number in NUMBERS]
        shells = [shell(host) for host in self.hosts]
        self.prepare("http", PLAIN_SERVICE)
        first, *others = self.hosts
        store = first.sh(f"mktemp -d -p {SHARED}")
        reader.blanks = {"s3://bucket/prod/": store}

        def following(host: Host) -> Shell:
            """A shell whose user also types the printed steps of the handover."""

            def run(line: str) -> subprocess.CompletedProcess[str]:
                printed = host.sh(line)
                (own,) = (step for step in steps_in(printed) if "flock" in str(step))
                for command in own:
                    host.sh(command)
                return subprocess.CompletedProcess(line, 0, f"{printed}\n")

            return run

        reader.type_next(following(first))
        archive = first.sh("tar -czC node . | base64 -w0")
        for host in others:
            host.sh(f"mkdir first; echo {archive} | base64 -d | tar -xzC first")
        reader.type_next(*map(following, others))
        reader.type_next(*shells)
        self.assert_same_cluster()
        reader.type_next(*shells)
        self.assert_same_cluster()

    def test_kubeadm(self) -> None:
        """From etcds that run as root, with kubeadm's flags and certificates."""
        reader = Reader(self, "from-kubeadm")
        self.etcdctl = (
            f"cd {PKI}; etcdctl --cacert ca.crt --cert peer.crt --key peer.key"
        )
        self.hosts = [self.host(number) for number in NUMBERS]
        shells = [shell(host) for host in self.hosts]
        reader.type_next(*shells)
        for host in self.hosts:
            host.install(package())
        self.prepare("https", KUBEADM_CERTIFICATES + KUBEADM_POD)
        refusal = self.hosts[0].attempt("e2d init --take-over --store /srv/backups")
        self.assertIn("from-kubeadm", refusal.out)
        for host in self.hosts:
            text = first_yaml("from-kubeadm").replace("ADDRESS", host.machine.host)
            host.write("/etc/e2d/e2d.yaml", text)
        reader.type_next(*shells)
        reader.type_next(shells[0])
        reader.type_next(*shells)
        reader.type_next(*shells)
        self.assert_same_cluster()
        # The service may write there, as a renewal has to.
        self.hosts[0].sh(f"rm {PKI}/server.crt")
        self.hosts[0].wait(f"test -s {PKI}/server.crt")


@long
class CloudTests(CloudTestCase):
    """The guide for other clouds, with the cloud-init of Debian 12 and 13."""

    server_name = "packages.example.com"

    if s3_missing():
        skip = s3_missing()

    def test_user_data(self) -> None:
        """Three machines form a cluster on volumes, with backups and no warning."""
        reader = Reader(self, "cloud")
        (self.directory / "e2d.deb").symlink_to(dist_file(f"e2d_*_{HOST}.deb"))
        (self.directory / "find-volume").symlink_to(ROOT / "deploy/find-volume")
        downloads = SharedDataMiddleware(NotFound(), {"/": str(self.directory)})
        with self.server.entered():
            address = self.server.host
            serve(self, make_server(address, 443, downloads, ssl_context=self.tls))
            store = start_s3(address)
            reader.blanks = {"my-bucket": store.bucket(), "10.0.2.": "10.77.0."}
        role = {**CREDENTIALS, "AWS_ENDPOINT_URL_S3": store.endpoint}
        variables = [f"{name}={value}" for name, value in role.items()]
        hosts = []
        for number, release in zip(NUMBERS, (12, 13, 13), strict=True):
            files = self.seed(f"n{number}", first_yaml("cloud")) | self.volume(
                "virtio-1"
            )
            hosts.append(self.boot(number, release, files, variables))
        for host in hosts:
            host.wait("cloud-init status | grep done; mountpoint /var/lib/e2d")
        reader.type_next(shell(hosts[0]))
        archive = hosts[0].sh("tar -cz node | base64 -w0")
        for host in hosts[1:]:
            host.sh(f"echo {archive} | base64 -d | tar -xz")
        reader.type_next(*map(shell, hosts))
        reader.type_next(*map(shell, hosts))
        self.assertEqual(own_warnings(hosts[0].status()), [])
