"""kubeadm's etcd, an agent and all controllers, with the guest as their only node."""

import json

from tests.harness.kubernetes.guest.machine import SLOWLY, Guest, guest_missing
from tests.harness.kubernetes.kubeadm import KubeadmTestCase
from tests.harness.watching import until


class KubeletTestCase(KubeadmTestCase):
    """Also has the `guest`. Its Services can be reached from `first`."""

    etcd_line = "3.7"  # every bundle has it, for the drill
    skip = KubeadmTestCase.skip or guest_missing()

    def setUp(self) -> None:
        """Start them all, and wait until the node is ready."""
        self.control_plane(1)
        directory = self.etcds.directory / "guest"
        self.guest = Guest(self.network.tap(20), self.first.machine, directory)
        self.addCleanup(self.guest.close)
        self.first.sh(f"ip route add 10.96.0.0/16 via {self.guest.host}")
        self.start_agents()
        self.kube.control(f"--node-monitor-grace-period={SLOWLY}s")
        self.kube.schedule()
        config = json.loads(self.kube.kubectl("config", "view", "--flatten", "-o=json"))
        server = config["clusters"][0]["cluster"]
        server["server"] = server["server"].replace(
            "127.0.0.1", self.first.machine.host
        )
        server["tls-server-name"] = "127.0.0.1"
        self.guest.join(config)
        ready = ("wait", "--for=condition=Ready", "node/guest")
        until(
            "it is ready", lambda: not self.kube.attempt(*ready).returncode, SLOWLY, 3
        )

    def serve(self) -> None:
        """The API server and the kubelet reach each other. It compacts as usual."""
        super().serve(
            "--bind-address=0.0.0.0",
            "--kubelet-preferred-address-types=InternalIP",
            "--etcd-compaction-interval=5m",
        )
