"""
Helm, an API server and the StatefulSet controller run the chart on podman.

``E2D_SCENES=resize,kill_one`` runs only those of `SCENES`.
"""

from __future__ import annotations

import os
import re
from functools import partial

from tests.harness.containers.chart import CHART, SECURE
from tests.harness.containers.release import ReleaseTestCase, pods
from tests.harness.stories import step
from tests.options import long

SCENES = (
    "kill_one,reinstall,reinstall_with_one_down,rolling_update,update_with_one_down,"
    "resize,roll_back,single,"
    "lose_one_volume,lose_two_volumes,second_release,lose_all_volumes"
)


@long
class ChartTests(ReleaseTestCase):
    """A release with TLS, a password and a store."""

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

    def crash(self, name: str) -> None:
        """Kill a container, which stays down, and wait until the others are needed."""
        self.podman("kill", name)
        unready = ("wait", "--for=condition=Ready=false", "--timeout=3m", f"pod/{name}")
        self.kube.kubectl("-n=shop", *unready)
        for other in set(pods()) - {name}:
            self.wait(f"{other} is needed", partial(self.is_needed, other))

    def is_needed(self, name: str) -> bool:
        """Whether the cluster takes writes, but would not without this pod."""
        status = self.podman.status(name) or {}
        return status.get("writable", False) and not status["safe_to_stop"]

    @step
    def reinstall_with_one_down(self) -> None:
        """An uninstall does not wait for pods that the quorum needs."""
        self.crash("etcd-0")
        self.reinstall()

    @step
    def update_with_one_down(self) -> None:
        """An upgrade is refused. In any rollout, a pod stays while it is needed."""
        self.crash("etcd-0")
        error = self.assertRaises(AssertionError, self.upgrade, "podLabels.a=b")
        refusal = error.args[0].stderr
        self.assertIn("not ready: etcd-0.", refusal)
        self.kube.kubectl("-n=shop", "rollout", "restart", "statefulset/etcd")
        self.wait("etcd-2 is deleted", lambda: "etcd-2" in self.node.held)
        for _ in range(50):
            self.writer.next_write()
        [force] = re.findall("forceRevision=[0-9]+", refusal)
        self.upgrade(f"podLabels.a=b,{force}")
        self.assertEqual(self.node.held, {"etcd-2"})
        self.kube.kubectl("-n=shop", "delete", "pod/etcd-0", "--wait=false")
        self.assert_continues()
        self.assertEqual(self.node.pre_stop_codes["etcd-2"], 0)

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
