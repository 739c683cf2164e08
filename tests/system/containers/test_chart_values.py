"""What Helm renders of the chart's values, without a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.chart import CHART, E2D, PASSWORD, SECURE
from tests.harness.kubernetes.control_plane import Kubernetes, kubernetes_missing
from tests.harness.packaging.environments import must, run
from tests.options import long

FURTHER = (
    "--set=config.acknowledged={E2D-W53},config.certs.altNames={etcd.example},"
    "config.etcd.quotaBackendBytes=4294967296,config.certs.jsonGateway=false"
)


@long
class ValuesTests(SynchronousTestCase):
    """Helm has no API server here."""

    skip = kubernetes_missing()

    def setUp(self) -> None:
        """Give Helm a home."""
        self.directory = Path(self.mktemp()).absolute()
        self.helm = Kubernetes(self.directory).helm

    def render(self, kind: str, *options: str) -> dict[str, Any]:
        """The only object of a kind."""
        objects = yaml.safe_load_all(self.helm("template", "etcd", CHART, *options))
        [found] = (each for each in objects if each and each["kind"] == kind)
        return found

    def test_config_check(self) -> None:
        """e2d accepts the file, with the mounts' paths pointed at real files."""
        here = self.directory
        must(run(E2D, "init", "--out-dir", here))
        (here / "password").touch(0o600)
        (here / "password").write_text(PASSWORD)
        for options in ((), ("--set=replicas=1",), (SECURE, FURTHER)):
            text = self.render("ConfigMap", *options)["data"]["e2d.yaml"]
            text = text.replace("/etc/e2d-tls", f"{here}/node/pki")
            for mount in ("/etc/e2d-auth", "/var/lib/e2d", "/var/backups/e2d"):
                text = text.replace(mount, str(here))
            (here / "e2d.yaml").write_text(text)
            done = must(run(E2D, "config", "check", "-c", here / "e2d.yaml"))
            self.assertNotIn("survivor", done.out + done.err)

    def test_further_keys(self) -> None:
        """They override the chart's, but add to its sections and its two lists."""
        keys = yaml.safe_load(
            self.render("ConfigMap", SECURE, FURTHER)["data"]["e2d.yaml"]
        )
        self.assertEqual(keys["acknowledged"], ["E2D-W33 api.addr", "E2D-W53"])
        self.assertLess({"etcd", "etcd.example"}, set(keys["certs"]["altNames"]))
        self.assertEqual(set(keys["etcd"]), {"auth", "quotaBackendBytes"})
        self.assertIs(keys["certs"]["jsonGateway"], False)

    def test_pod(self) -> None:
        """The optional values reach the pod and its volume."""
        spec = self.render(
            "StatefulSet",
            "--set=store.url=s3://b/p/,store.secret=s3,image.pullSecrets={pull}",
            "--set=storage.className=ssd,nodeSelector.a=b,podSecurityContext.fsGroup=null",
        )["spec"]
        pod, [claim] = spec["template"]["spec"], spec["volumeClaimTemplates"]
        self.assertEqual(
            pod["containers"][0]["envFrom"], [{"secretRef": {"name": "s3"}}]
        )
        self.assertEqual(pod["imagePullSecrets"], [{"name": "pull"}])
        self.assertEqual(pod["nodeSelector"], {"a": "b"})
        self.assertNotIn("fsGroup", pod["securityContext"])
        self.assertEqual(claim["spec"]["storageClassName"], "ssd")

    def test_refused(self) -> None:
        """A wrong value is refused by its name."""
        for values, word in {
            "replicas=2": "replicas",
            "replicaCount=3": "replicaCount",
            "store.url=s3://bucket/no-slash": "url",
            "store.url=file:///tmp/": "store.claim",
            "store.url=s3://b/,store.claim=c": "only one",
            "config.snapshot.file=s3://b/": "store.url",
            "config.requiredClusterSize=5": "requiredClusterSize",
        }.items():
            error = self.assertRaises(
                AssertionError, self.render, "", f"--set={values}"
            )
            self.assertIn(word, error.args[0].stderr)

    def test_notes(self) -> None:
        """They say what is not protected."""
        install = ("install", "etcd", CHART, "--dry-run=client")
        self.assertRegex(self.helm(*install), "(?s)http://etcd.*no backups.*no TLS")
        self.assertNotIn("WARNING", self.helm(*install, SECURE))
