"""
Control plane nodes whose certificates and etcd flags come from the real kubeadm.

Each node is a network namespace with the default ports, and a directory that stands for
``/``. No kubelet or systemd runs: `ControlNode.shell` does their part.
"""

import json
import re
import shutil
import signal
import subprocess

import yaml

from e2d.model import Address
from tests.docs.pages import blocks
from tests.harness.etcd.etcds import Etcds, Node
from tests.harness.etcd.lines import line_at_hand
from tests.harness.kubernetes.control_plane import Kubernetes, kubernetes_missing
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.manual.pages import shell_at
from tests.harness.nodes.agents import SECONDS, Agent, AgentTestCase
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, start_s3
from tests.packaging.tree import ROOT

PKI = "/etc/kubernetes/pki"
MANIFESTS = "/etc/kubernetes/manifests"
LEAVES = (
    "etcd-server",
    "etcd-peer",
    "etcd-healthcheck-client",
    "apiserver-etcd-client",
)

KUBEADM = shutil.which(ROOT / "build/kubernetes/bin/kubeadm") or shutil.which("kubeadm")


class ControlNode(Agent):
    """A member, and an agent with the manual's file. Neither runs yet."""

    def __init__(self, etcds, machine, name, bucket) -> None:
        client, peer = Address("127.0.0.1", 2379), f"https://{machine.host}:2380"
        member = Node(etcds.line, name, etcds.directory, client, peer, [])
        etcds.nodes.append(member)
        super().__init__(etcds, member)
        self.machine, self.api = machine, 7981
        for each in ("/etc/e2d", "/var/lib/etcd", "/root"):
            self.path(each).mkdir(parents=True)
        self.config = self.path("/etc/e2d/e2d.yaml")
        self.data = self.path("/var/lib/e2d")
        (text,) = blocks("agent-reference", "yaml")
        self.bucket = bucket
        self.write_config(text.replace("//bucket/", f"//{bucket}/"))

    def path(self, absolute):
        """Where a file of the node really is."""
        return self.root / absolute.lstrip("/")

    def localized(self, text):
        """The text with such paths."""
        return re.sub(r"(?<=[\s=>])(?=/(etc|var/lib|root)/)", str(self.root), text)

    def write_config(self, text) -> None:
        """Replace e2d's file."""
        self.config.write_text(self.localized(text))
        self.keys = yaml.safe_load(self.config.read_text())

    def kubeadm(self, words, **cluster) -> None:
        """Run it with those keys of a ``ClusterConfiguration``."""
        init = {
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": self.machine.host},
            "nodeRegistration": {"name": self.member.name, "criSocket": "unix:///none"},
        }
        # Without a version, it would ask the internet for the newest.
        version = self.run(KUBEADM, "version", "-o", "short").out.strip()
        cluster.update(kind="ClusterConfiguration", kubernetesVersion=version)
        both = [{"apiVersion": "kubeadm.k8s.io/v1beta4", **e} for e in (init, cluster)]
        self.path("/kubeadm.yaml").write_text(yaml.safe_dump_all(both))
        flags = (f"--rootfs={self.root}", "--config=/kubeadm.yaml")
        done = self.run(KUBEADM, *words.split(), *flags)
        assert done.code == 0, done

    def flags_of(self, pod):
        """Those in kubeadm's manifest."""
        manifest = yaml.safe_load(self.path(f"{MANIFESTS}/{pod}.yaml").read_text())
        _, *flags = manifest["spec"]["containers"][0]["command"]
        return [self.localized(each) for each in flags]

    def follow_manifest(self) -> None:
        """Start or stop etcd, as a kubelet would."""
        if not self.path(f"{MANIFESTS}/etcd.yaml").exists():
            self.member.kill(signal.SIGTERM)
        elif self.member.process is None:
            self.member.arguments = self.flags_of("etcd")
            with self.machine.entered():
                self.member.start()

    def shell(self, line):
        """Run a line of the manual. ``tests/debian`` has real packages and users."""
        done = subprocess.CompletedProcess(line, 0, "")
        if line.startswith("systemctl enable --now "):
            self.start()
            self.wait_status("e2d answers", bool, SECONDS)
        elif line.startswith("systemctl disable --now "):
            done.returncode = self.stop()
        elif line.startswith("e2d init ") or " --to-dir " in line:
            done = self._confined(line.replace("//bucket/", f"//{self.bucket}/"))
        elif not line.startswith(("apt ", "chown ", "sh install.sh ", "systemctl ")):
            line = self.localized(line.removeprefix("runuser -u e2d -- "))
            if line.startswith("e2d ") and " -c " not in line:
                line += f" -c {self.config}"
            pki = self.path(f"{PKI}/etcd")
            variables = {
                **self.environment(),
                "ETCDCTL_CACERT": f"{pki}/ca.crt",
                "ETCDCTL_CERT": f"{pki}/peer.crt",
                "ETCDCTL_KEY": f"{pki}/peer.key",
            }
            done = shell_at(self.machine, self.root, variables)(line)
            self.follow_manifest()
        return done

    def _confined(self, line):
        """It sees this node's files, and no process of another node or test."""
        hidden = "unshare --pid --fork --mount-proc"
        shell = shell_at(self.machine, self.root, self.environment())
        mounts = "mount --bind etc /etc; mount --bind var/lib /var/lib"
        return shell(f"{hidden} sh -ec '{mounts}; {line}'")

    def sh(self, line):
        """The same, but it has to succeed; what it printed."""
        done = self.shell(line)
        assert done.returncode == 0, done
        return done.stdout

    def start(self):
        """Start e2d in the namespace."""
        return super().start(wrapper=self.machine.command())

    def run(self, *command, seconds=SECONDS):
        """Run a command in the namespace."""
        return super().run(*self.machine.command(*command), seconds=seconds)

    def get(self, path):
        """Read from e2d's API in the namespace."""
        with self.machine.entered():
            return super().get(path)


class KubeadmTestCase(AgentTestCase):
    """Has `nodes`, an S3 server, and on `first` the API server `kube`."""

    etcd_line = "3.6"
    skip = kubernetes_missing() or namespaces_missing() or s3_missing()
    if KUBEADM is None:
        skip = "no kubeadm: run scripts/fetch kubernetes"

    def control_plane(self, size, **flags) -> None:
        """Start etcd with those flags beside kubeadm's, and the API server."""
        self.etcds = Etcds(line_at_hand(self.etcd_line))
        self.network = network = Network()
        self.addCleanup(network.close)
        self.addCleanup(self.etcds.close)
        with (storage := network.machine(9)).entered():
            server = start_s3(storage.host)
            bucket = server.bucket()
        self.nodes = []
        for number in range(15, 15 + size):
            node = ControlNode(
                self.etcds, network.machine(number), f"n{number}", bucket
            )
            node.variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": server.endpoint}
            self.addCleanup(self._end, node)
            self.nodes.append(node)
        self.first = self.nodes[0]
        self._initialize(flags)
        self.kube = Kubernetes(self.etcds.directory / "kube", self.first.machine)
        self.addCleanup(self.kube.close)
        self.serve()

    def _initialize(self, flags) -> None:
        # ``kubeadm join`` needs a kubelet, so the members begin together.
        members = ",".join(f"{e.name}={e.peer_url}" for e in self.etcds.nodes)
        extra = [
            {"name": name.replace("_", "-"), "value": value}
            for name, value in {"initial_cluster": members, **flags}.items()
        ]
        self.first.kubeadm("init phase certs etcd-ca")
        self.distribute(f"{PKI}/etcd/ca.crt")
        self.distribute(f"{PKI}/etcd/ca.key")
        for node in self.nodes:
            for each in LEAVES:
                node.kubeadm(f"init phase certs {each}")
            node.kubeadm("init phase etcd local", etcd={"local": {"extraArgs": extra}})
            node.kubeadm("init phase control-plane apiserver")
        for node in self.nodes:
            node.follow_manifest()

    def distribute(self, path) -> None:
        """Copy a file from the first node to the others."""
        for node in self.nodes[1:]:
            node.path(path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(self.first.path(path), node.path(path))

    def serve(self, *flags) -> None:
        """Start the API server with kubeadm's flags for etcd. It compacts often."""
        own = [e for e in self.first.flags_of("kube-apiserver") if "--etcd-" in e]
        self.kube.serve([], None, *own, "--etcd-compaction-interval=5s", *flags)

    def start_agents(self) -> None:
        """Start them with one passphrase, and wait until the log is written."""
        self.first.path("/etc/e2d/passphrase").touch(0o600)
        self.first.path("/etc/e2d/passphrase").write_text(
            "correct horse battery staple"
        )
        self.distribute("/etc/e2d/passphrase")
        for node in self.nodes:
            node.start()
        self.stored(1, *self.nodes)

    def revision(self):
        """The current one of etcd."""
        return json.loads(self.first.sh("etcdctl get x -w json"))["header"]["revision"]
