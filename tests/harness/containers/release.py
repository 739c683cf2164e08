"""Helm, an API server and the StatefulSet controller run the chart on podman."""

from __future__ import annotations

import re
import shutil
import ssl
from collections.abc import Callable
from pathlib import Path

from e2d.model import Address
from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.chart import (
    CHART,
    E2D,
    PASSWORD,
    api_server,
    prepare_namespace,
)
from tests.harness.containers.kubelet import IPV4, PodmanKubelet
from tests.harness.containers.podman import Podman
from tests.harness.containers.writer import Writer
from tests.harness.kubernetes.control_plane import kubernetes_missing
from tests.harness.packaging.environments import must, run
from tests.harness.watching import until
from tests.options import scaled

TIMED_OUT = 124
"""The exit code of timeout(1) at its limit."""


def pods(count: int = 3, release: str = "etcd") -> list[str]:
    """The names of a release's first pods."""
    return [f"{release}-{ordinal}" for ordinal in range(count)]


class ReleaseTestCase(SynchronousTestCase):
    """
    Runs the pods of a cluster ``etcd`` in the restricted namespace ``shop``.

    :ivar writer: expects TLS and a password.
    """

    skip = kubernetes_missing()
    timeout = 3600
    network = IPV4

    def setUp(self) -> None:
        """Start the control plane and the engine."""
        self.podman = Podman(self)
        self.directory = directory = Path(self.mktemp()).absolute()
        self.kube = api_server(self, directory)
        self.kube.control(
            "--controllers=statefulset,serviceaccount,garbagecollector,disruption"
        )
        prepare_namespace(self.kube, directory)
        self.node = PodmanKubelet(
            self.kube, self.podman, "shop", directory, self.network
        )
        issue = "certs generate client --client-cn= --cert-dir=node/pki --out-dir=."
        must(run(E2D, *issue.split(), cwd=directory))
        tls = ssl.create_default_context(cafile=directory / "ca.crt")
        tls.load_cert_chain(directory / "client.crt", directory / "client.key")
        self.writer = Writer(
            self.podman, self.endpoints, PASSWORD, (tls, "etcd.shop.svc")
        )

    def endpoints(self) -> list[str]:
        """The ready pods, as the client Service would choose them."""
        ready = self.node.ready.intersection(pods(5))
        addresses = self.node.addresses.copy()
        hosts = (addresses[name] for name in sorted(ready & addresses.keys()))
        return [str(Address(host, 2379)) for host in hosts]

    def helm(self, *words: str) -> str:
        """Run Helm in the namespace."""
        return self.kube.helm("-n=shop", *words)

    def upgrade(self, values: str) -> None:
        """Change some values."""
        self.helm("upgrade", "etcd", CHART, "--reuse-values", f"--set={values}")

    def paste(self, text: str) -> None:
        """Run the commands that the chart printed. podman stands in for ``exec``."""
        lines = re.findall(r"  kubectl -n shop ([^\n\\]+)", text)
        self.assertTrue(lines, text)
        for words in map(str.split, lines):
            if words[0] == "exec":
                self.podman("exec", words[1], *words[3:])
            else:
                self.kube.kubectl("-n=shop", *words)

    def wait(self, what: str, reached: Callable[[], object]) -> None:
        """Wait, unless a pod cannot be run."""
        until(what, lambda: self.node.check() or reached(), scaled(400), poll=1)

    def healed(self, size: int = 3) -> int:
        """Wait until just these pods are up to date and vote; the ID of the cluster."""

        def is_rolled_out() -> bool:
            path = "/apis/apps/v1/namespaces/shop/statefulsets/etcd"
            found = self.kube.request("GET", path)
            status = found["status"]
            return (
                status.get("observedGeneration") == found["metadata"]["generation"]
                and status.get("updatedReplicas") == status["replicas"] == size
                and self.node.ready == set(pods(size))
            )

        def all_vote() -> bool:
            cluster = (self.podman.status("etcd-0") or {}).get("cluster", {})
            standings = [each["standing"] for each in cluster.get("members") or ()]
            return standings == ["well"] * size and cluster["size"] == size

        self.wait(
            "the pods are ready, and vote", lambda: is_rolled_out() and all_vote()
        )
        return self.writer.next_write().cluster_id

    def assert_continues(self, size: int = 3) -> None:
        """The same cluster heals, and has every acknowledged write."""
        self.assertEqual(self.healed(size), self.cluster_id)
        self.assertEqual(self.writer.lost(), [])

    def kill(self, *names: str) -> None:
        """Kill pods, and wait until they are gone."""
        self.podman("kill", *names)
        self.kube.kubectl("-n=shop", "delete", "pod", "--wait=false", *names)
        self.wait("they are gone", lambda: not self.node.addresses.keys() & names)

    def lose(self, *names: str) -> None:
        """Kill pods, and give their successors empty volumes."""
        with self.node.starting:
            self.kill(*names)
            for name in names:
                shutil.rmtree(self.node.claim(f"data-{name}"))

    def uninstall(self, release: str) -> None:
        """Delete a release. Its volumes stay, and no pod waits until its time is up."""
        self.helm("uninstall", release)
        names = pods(3, release)
        self.wait("it is gone", lambda: not self.node.addresses.keys() & names)
        self.assertNotIn(TIMED_OUT, self.node.pre_stop_codes.values())
