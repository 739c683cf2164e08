"""
Helm, an API server and the StatefulSet controller run the chart on podman.

``E2D_SCENES=resize,kill_one`` runs only those of `SCENES`.
"""

from __future__ import annotations

import os
import re
import shutil
import ssl
from collections.abc import Callable
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.chart import (
    CHART,
    E2D,
    PASSWORD,
    SECURE,
    prepare_namespace,
)
from tests.harness.containers.kubelet import PodmanKubelet
from tests.harness.containers.podman import Podman
from tests.harness.containers.writer import Writer
from tests.harness.etcd.bare import BareEtcd
from tests.harness.kubernetes.control_plane import Kubernetes, kubernetes_missing
from tests.harness.packaging.environments import must, run
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long, scaled

SCENES = (
    "kill_one,reinstall,rolling_update,resize,roll_back,single,"
    "lose_one_volume,lose_two_volumes,second_release,lose_all_volumes"
)


def pods(count: int = 3, release: str = "etcd") -> list[str]:
    """The names of a release's first pods."""
    return [f"{release}-{ordinal}" for ordinal in range(count)]


@long
class ChartTests(SynchronousTestCase):
    """A release with TLS, a password and a store, in a restricted namespace."""

    skip = kubernetes_missing()
    timeout = 3600

    def setUp(self) -> None:
        """Start the control plane and the engine."""
        self.podman = Podman(self)
        (directory := Path(self.mktemp()).absolute()).mkdir()
        etcd = BareEtcd("3.6", directory / "etcd", directory / "etcd.log")
        self.addCleanup(etcd.kill)
        etcd.start()
        self.kube = Kubernetes(directory / "kubernetes")
        self.addCleanup(self.kube.close)
        self.kube.serve([f"127.0.0.1:{etcd.port}"], None)
        self.kube.control(
            "--controllers=statefulset,serviceaccount,garbagecollector,disruption"
        )
        prepare_namespace(self.kube, directory)
        self.node = PodmanKubelet(self.kube, self.podman, "shop", directory)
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
        return [f"{addresses[name]}:2379" for name in sorted(ready & addresses.keys())]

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
        """Delete a release. Its volumes stay."""
        self.helm("uninstall", release)
        names = pods(3, release)
        self.wait("it is gone", lambda: not self.node.addresses.keys() & names)

    def shrink(self, size: int) -> None:
        """The upgrade is refused until its steps have been taken."""
        refusal = self.assertRaises(AssertionError, self.upgrade, f"replicas={size}")
        self.paste(refusal.args[0].stderr)
        self.upgrade(f"replicas={size}")
        self.assert_continues(size)

    def test_story(self) -> None:
        """The cluster heals after each change and each loss, while a client writes."""
        with self.node.running(), self.writer.writing():
            self.install()
            for name in os.environ.get("E2D_SCENES", SCENES).split(","):
                getattr(self, name)()

    @step
    def install(self) -> None:
        """The notes' commands work, and no setting of the chart causes a warning."""
        notes = self.helm("install", "etcd", CHART, SECURE)
        self.cluster_id = self.healed()
        self.paste(notes)
        for warning in self.podman.status("etcd-0")["warnings"]:
            self.assertRegex(warning, "^E2D-W5[0-2]")  # this machine may be slow
        budget = "wait pdb/etcd -n=shop --for=jsonpath={.status.disruptionsAllowed}=1"
        self.kube.kubectl(*budget.split())
        refusal = self.assertRaises(AssertionError, self.upgrade, "tls.secret=")
        self.assertIn("switch TLS", str(refusal))
        earlier = "--from-literal=e2d.yaml=requiredClusterSize: 3"
        self.kube.kubectl("-n=shop", "create", "configmap", "open", earlier)
        added = ("install", "open", CHART, "--dry-run=server", "--set=auth.secret=root")
        refusal = self.assertRaises(AssertionError, self.helm, *added)
        self.assertIn("lock the others out", str(refusal))

    @step
    def kill_one(self) -> None:
        """Two pods serve without the third, which then rejoins."""
        with self.node.starting:
            self.kill("etcd-0")
            self.writer.next_write()
        self.assert_continues()

    @step
    def reinstall(self) -> None:
        """The cluster continues on its volumes, with all pods at new addresses."""
        self.uninstall("etcd")
        self.helm("install", "etcd", CHART, SECURE)
        self.assert_continues()

    @step
    def rolling_update(self) -> None:
        """A changed key replaces every pod."""
        old = set(self.endpoints())
        self.upgrade("config.etcd.quotaBackendBytes=4GiB")
        self.assert_continues()
        self.assertEqual(old & set(self.endpoints()), set())

    @step
    def resize(self) -> None:
        """Three become five, and three again."""
        self.upgrade("replicas=5")
        self.assert_continues(5)
        self.shrink(3)

    @step
    def roll_back(self) -> None:
        """Pods rejoin with old volumes. An unchecked rollback removes them."""
        self.upgrade("replicas=5")
        self.assert_continues(5)
        self.helm("rollback", "etcd")
        self.assert_continues()

    @step
    def single(self) -> None:
        """Three become one, and three again."""
        self.shrink(1)
        self.upgrade("replicas=3")
        self.assert_continues()

    @step
    def lose_one_volume(self) -> None:
        """An empty pod replaces the member that had its name."""
        self.lose("etcd-1")
        self.assert_continues()

    @step
    def lose_two_volumes(self) -> None:
        """A new cluster has every acknowledged write."""
        self.lose("etcd-0", "etcd-2")
        old, self.cluster_id = self.cluster_id, self.healed()
        self.assertNotEqual(self.cluster_id, old)
        self.assertEqual(self.writer.lost(), [])

    @step
    def second_release(self) -> None:
        """With the same store and cluster name, it does not restore a live cluster."""
        self.helm(
            "install", "twin", CHART, SECURE, "--set=config.cluster.name=etcd.shop"
        )
        twins = pods(3, "twin")
        self.wait(
            "it halts",
            lambda: "E2D-H23" in "".join(map(self.podman.logs, twins)),
        )
        self.uninstall("twin")
        for name in twins:
            self.assertFalse((self.node.claim(f"data-{name}") / "data/member").exists())
        self.assert_continues()

    @step
    def lose_all_volumes(self) -> None:
        """A new cluster has every write that had reached the store."""
        stored = self.writer.next_write().revision
        self.podman("exec", "etcd-0", "e2d", "wait", "--for=backed-up")
        self.lose(*pods())
        old, self.cluster_id = self.cluster_id, self.healed()
        self.assertNotEqual(self.cluster_id, old)
        for write in self.writer.lost():
            self.assertEqual(write.cluster_id, old)
            self.assertGreater(write.revision, stored)
            self.writer.writes.remove(write)
