"""
Mistakes beside a real kubelet, each undone by the first command of its history.

All controllers keep running. ``E2D_SCENES=helm,node`` runs only those of `SCENES`.
"""

import contextlib
import json
import os
import re
import time

import yaml

from tests.harness.kubernetes.guest.case import KubeletTestCase
from tests.harness.kubernetes.guest.machine import SLOWLY
from tests.harness.kubernetes.guest.shop import GRACE, JOBS, SERVERS, Shop
from tests.harness.kubernetes.kubeadm import MANIFESTS
from tests.harness.packaging.image import POD, build_image
from tests.harness.packaging.podman import save
from tests.harness.watching import until
from tests.options import long

SCENES = "overlap,at_once,later,early,statefulset,helm,all,node,static_pod"

PAUSE = 15
"""Seconds between two scenes' deletes, which are one incident if they are closer."""


@contextlib.contextmanager
def lasting(seconds):
    """Make a block take at least so long."""
    end = time.perf_counter() + seconds
    yield
    time.sleep(max(0, end - time.perf_counter()))


def tell(text) -> None:
    """Add to the test's output."""
    print(time.strftime("%T"), text, flush=True)  # noqa: T201 - for people


@long
class KubeletTests(KubeletTestCase):
    """One guest serves all scenes, since it is slow to start."""

    timeout = 3600

    def test_scenes(self) -> None:
        """Applications return with their data, and no Job repeats unannounced."""
        for name in os.environ.get("E2D_SCENES", SCENES).split(","):
            tell(f"== {name}")
            getattr(self, f"scene_{name}")()

    def scene_overlap(self) -> None:
        """The containers notice an overlap: here kubectl causes one."""
        with self.shop("overlap", ["web"]) as shop:
            self.assertEqual(shop.count("web", "shared"), 0)
            shop.kubectl("scale deployment web --replicas=2")
            until("two share it", lambda: shop.count("web", "shared"), SLOWLY, 2)

    def scene_at_once(self) -> None:
        """A namespace, while its pods are in their grace period."""
        with self.shop("at-once", SERVERS + JOBS) as shop:
            shop.kubectl(f"delete namespace {shop.namespace} --wait=false")
            until(
                "a Job finishes", lambda: shop.count("invoice", "finished"), SLOWLY, 1
            )
            self.undo_at_once(shop)

    def scene_later(self) -> None:
        """A namespace, two minutes later, when strangers have its addresses."""
        with self.shop("later", SERVERS + JOBS, grace=40) as shop:
            with lasting(120):
                shop.kubectl(f"delete namespace {shop.namespace}")
                shop.admit_strangers()
            self.undo(shop, self.first_command())

    def scene_early(self) -> None:
        """A namespace that is gone, by a command from 20 seconds into its deletion."""
        with self.shop("early", SERVERS) as shop:
            shop.kubectl(f"delete namespace {shop.namespace} --wait=false")
            time.sleep(20)
            command = self.first_command()
            self.assertEqual(shop.running(), set(SERVERS))
            until("the namespace is gone", lambda: not shop.get(""), SLOWLY, 1)
            self.undo(shop, command)

    def scene_statefulset(self) -> None:
        """A StatefulSet that was applied again while its pod stops."""
        with self.shop("applied", ["db"]) as shop:
            uid = "get statefulset db -o=jsonpath={.metadata.uid}"
            original = shop.kubectl(uid)
            shop.kubectl("delete statefulset db")
            shop.kubectl("apply -f-", shop.manifest())
            self.undo_at_once(shop)
            self.assertEqual(shop.kubectl(uid), original)

    def scene_helm(self) -> None:
        """A release, while a pod still holds its claim. Helm can upgrade it then."""
        chart = self.etcds.directory / "chart"

        def install(shop) -> None:
            (chart / "templates").mkdir(parents=True, exist_ok=True)
            (chart / "Chart.yaml").write_text(
                "{apiVersion: v2, name: a, version: 1.0.0}"
            )
            (chart / "templates/all.yaml").write_text(shop.manifest())
            self.kube.helm("-n", shop.namespace, "install", "shop", str(chart))

        with self.shop("helm", ["db", "web"], install=install) as shop:
            self.kube.helm("-n", shop.namespace, "uninstall", "shop")
            self.undo_at_once(shop)
            self.kube.helm("-n", shop.namespace, "upgrade", "shop", str(chart))

    def scene_all(self) -> None:
        """``delete all --all``, while the pods are in their grace period."""
        with self.shop("all", SERVERS + JOBS) as shop:
            # kubectl deletes pods before their owners, which replace them at once. On
            # this node, such a pod could share a volume before e2d has done anything.
            shop.kubectl("cordon guest")
            shop.kubectl("delete all --all --wait=false")
            until(
                "a Job finishes", lambda: shop.count("invoice", "finished"), SLOWLY, 1
            )
            shop.kubectl("uncordon guest")
            self.undo_at_once(shop)

    def scene_node(self) -> None:
        """A node, once Kubernetes has deleted its pods. Its kubelet keeps running."""
        with self.shop("node", SERVERS, grace=5) as shop:
            shop.kubectl("delete node guest")
            until("its containers are gone", lambda: not shop.running(), SLOWLY, 3)
            self.undo(shop, self.first_command())

    def scene_static_pod(self) -> None:
        """The manual's image and manifest take the backups over, and pass a drill."""
        build_image()
        self.guest.load(save("e2d", self.etcds.directory / "image.tar"))
        self.assertEqual(self.first.stop(), 0)
        self.configure_static_pod()
        # Otherwise the kubelet's threads leave the pod almost no processor.
        self.guest.sh("echo 1000 >/sys/fs/cgroup/kubepods/cpu.weight")
        manifest = yaml.safe_load(POD)
        probe = manifest["spec"]["containers"][0]["livenessProbe"]
        # Emulated, Python takes minutes to start.
        probe["initialDelaySeconds"] = round(2 * SLOWLY)
        self.guest.write(f"{MANIFESTS}/e2d-agent.yaml", yaml.safe_dump(manifest))
        pod = ("-n=kube-system", "pod/e2d-agent-guest")
        revision = self.revision()

        def has_drilled():
            answer = self.guest.sh("wget -qO- 127.0.0.1:7981/status 2>/dev/null || :")
            if not answer:
                return False
            backups = json.loads(answer)["snapshots"]
            self.assertIsNone(backups["drill"]["problem"])
            stored = backups["changes"]["revision"] or 0
            return backups["drill"]["passed"] and stored > revision

        try:
            until("it stores changes, and a drill passes", has_drilled, 2 * SLOWLY, 15)
        finally:
            tell(self.kube.attempt("logs", *pod).stdout)
        self.kube.kubectl("exec", *pod, "--", *probe["exec"]["command"])
        restarts = self.kube.kubectl("get", *pod, "-o=jsonpath={..restartCount}")
        self.assertEqual(restarts, "0")

    def configure_static_pod(self) -> None:
        """Give the guest the agent's files. etcd is not on the guest's loopback."""
        node = self.first
        keys = yaml.safe_load(node.config.read_text().replace(str(node.root), ""))
        keys["clientAddr"] = f"{node.machine.host}:2379"
        keys["snapshot"]["s3"] = {"endpoint": node.variables["AWS_ENDPOINT_URL"]}
        keys["snapshot"]["drill"] = {"delay": "1s", "interval": "2m"}
        self.guest.write("/etc/e2d/e2d.yaml", yaml.safe_dump(keys))
        names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
        lines = [f"{name.lower()} = {node.variables[name]}" for name in names]
        self.guest.write("/etc/e2d/aws-credentials", "\n".join(["[default]", *lines]))
        secrets = keys["snapshot"]["passphraseFile"], *keys["certs"]["client"].values()
        for path in (keys["caCert"], *secrets):
            self.guest.write(path, node.path(path).read_text())

    @contextlib.contextmanager
    def shop(self, namespace, parts, grace=GRACE, install=None):
        """A `Shop` that runs."""
        shop = Shop(self, namespace, parts, grace)
        shop.prepare()
        try:
            if install is None:
                shop.kubectl("apply -f-", shop.manifest())
            else:
                install(shop)
            until("the last scene has ended", self.is_tidy, SLOWLY, 3)
            with lasting(PAUSE):
                shop.open()
            yield shop
        finally:
            shop.stop_client()
            tell(f"\n{shop.kubectl('get pods,jobs,pvc -o=wide')}\n{shop.journal()}")
        shop.remove()

    def is_tidy(self):
        """Whether nothing is being deleted."""
        return "Terminating" not in self.kube.kubectl("get", "namespaces,pods")

    def first_command(self):
        """The first one in the history."""
        self.stored(self.revision(), self.first)
        history = self.typed("e2d keys history --kubernetes")
        self.assertIn("e2d keys restore ", history)
        return re.search("e2d keys restore .*", history)[0]

    def undo_at_once(self, shop) -> None:
        """Undo while the servers ignore their SIGTERM."""
        until("db is told to stop", lambda: shop.count("db", "signalled"), SLOWLY, 1)
        command = self.first_command()
        self.assertEqual(shop.running(), set(shop.parts) - {"invoice"})
        self.undo(shop, command)

    def undo(self, shop, command) -> None:
        """The command brings the application back, and does no harm on the way."""
        printed = self.typed(command)
        self.assertNotIn("STOP", printed)
        shop.await_running(name for name in shop.parts if name != "invoice")
        shop.await_answers()
        if "invoice" in shop.parts:
            self.assert_repeats_announced(shop, printed.partition("[y/N]")[0])
        self.assertEqual(
            [name for name in shop.parts if shop.count(name, "shared")], []
        )
        self.assertEqual(shop.wrong, set())
        for claim in shop.get("persistentvolumeclaims")["items"]:
            self.assertEqual(claim["status"]["phase"], "Bound")
            self.assertNotIn("deletionTimestamp", claim["metadata"])

    def assert_repeats_announced(self, shop, preview) -> None:
        """Each Job is complete, or runs again as the preview has said."""

        def fate(name):
            if shop.count(name, "started") > 1:
                return "repeated"
            status = shop.get(f"jobs/{name}", "apis/batch/v1")["status"]
            return "completionTime" in status and "complete"

        for name in JOBS:
            what = f"{name} is complete or runs"
            if until(what, lambda name=name: fate(name), SLOWLY, 2) == "repeated":
                self.assertRegex(
                    preview, rf"--exclude \S*/jobs/{shop.namespace}/{name}"
                )

    def typed(self, line):
        """Run a command, which has to succeed, and say yes; what it printed."""
        tell(f"$ {line}")
        done = self.first.shell(line)
        tell(f"exit code {done.returncode}\n{done.stdout}")
        self.assertEqual(done.returncode, 0)
        return done.stdout
