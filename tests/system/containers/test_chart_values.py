"""What Helm renders of the chart's values, without a cluster."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import yaml

from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.chart import (
    CHART,
    E2D,
    IN_THE_CLEAR,
    PASSWORD,
    PASSWORDS,
    SECURE,
    TRIAL,
    files_in,
    parent_chart,
)
from tests.harness.kubernetes.control_plane import Kubernetes, kubernetes_missing
from tests.harness.packaging.environments import must, run
from tests.options import long
from tests.packaging.tree import ROOT

FURTHER = (
    "--set=config.acknowledged={E2D-W53},config.certs.altNames={etcd.example},"
    "config.etcd.quotaBackendBytes=4294967296,config.certs.jsonGateway=false"
)
KEYED = "--set=store.claim=backups,store.keySecret=key"
MOUNTS = ("/etc/e2d-auth", "/etc/e2d-store", "/var/lib/e2d", "/var/backups/e2d")
OPTIONAL = (
    "--set=networkPolicy.enabled=true,serviceMonitor.enabled=true,"
    "prometheusRule.enabled=true"
)
SELECTOR = {"app.kubernetes.io/name": "e2d", "app.kubernetes.io/instance": "etcd"}


@long
class ValuesTests(SynchronousTestCase):
    """Helm has no API server here."""

    skip = kubernetes_missing()

    def setUp(self) -> None:
        """Give Helm a home."""
        self.directory = Path(self.mktemp()).absolute()
        self.helm = Kubernetes(self.directory).helm

    def objects(self, *options: str, chart: str = CHART) -> list[dict[str, Any]]:
        """All objects of the release ``etcd``, as an upgrade: that needs no values."""
        text = self.helm("template", "etcd", chart, "--is-upgrade", *options)
        return [each for each in yaml.safe_load_all(text) if each]

    def render(self, kind: str, *options: str) -> dict[str, Any]:
        """The only object of a kind."""
        [found] = (each for each in self.objects(*options) if each["kind"] == kind)
        return found

    def file(self, *options: str) -> str:
        """The pods' configuration."""
        return files_in(self.render("Secret", *options))["e2d.yaml"]

    def test_external_traffic_policy(self) -> None:
        """Only the clients' Service gets it, and only if it is open to the outside."""
        local = "--set=service.externalTrafficPolicy=Local"
        objects = self.objects(local, "--set=service.type=NodePort")
        specs = (each["spec"] for each in objects if each["kind"] == "Service")
        policies = [spec.get("externalTrafficPolicy") for spec in specs]
        self.assertCountEqual(policies, ["Local", None])
        refusal = self.assertRaises(AssertionError, self.objects, local)
        self.assertIn("set service.type", refusal.args[0].stderr)

    def test_config_check(self) -> None:
        """e2d accepts the file, with the mounts' paths pointed at real files."""
        here = self.directory
        must(run(E2D, "init", "--store=none", "--out-dir", here))
        (here / "password").touch(0o600)
        (here / "password").write_text(PASSWORD)
        (here / "backup.key").touch(0o600)
        (here / "backup.key").write_text("5a" * 32)
        for options in (
            (),
            (TRIAL,),
            ("--set=replicas=1",),
            (SECURE, FURTHER),
            (KEYED,),
            (f"{SECURE},{PASSWORDS}",),
        ):
            text = self.file(*options)
            text = text.replace("/etc/e2d-tls", f"{here}/node/pki")
            for mount in MOUNTS:
                text = text.replace(mount, str(here))
            (here / "e2d.yaml").write_text(text)
            done = must(run(E2D, "config", "check", "-c", here / "e2d.yaml"))
            self.assertNotIn("survivor", done.out + done.err)

    def test_further_keys(self) -> None:
        """They override the chart's, but add to its sections and its two lists."""
        keys = yaml.safe_load(self.file(SECURE, FURTHER))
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
        both = f"{PASSWORDS},tls.secret=t,auth.secret=a"
        for values, word in {
            "replicas=2": "replicas",
            "replicaCount=3": "replicaCount",
            "store.url=s3://bucket/no-slash": "url",
            "store.url=file:///tmp/": "store.claim",
            "store.url=s3://b/,store.claim=c": "only one",
            "config.snapshot.file=s3://b/": "store.url",
            "config.requiredClusterSize=5": "requiredClusterSize",
            "config.etcd.quotaBackendByte=4GiB": "quotaBackendByte",
            "config.recovry.mode=manual": "recovry",
            "config.recovery.mode=sometimes": "recovery/mode",
            "store.keySecret=key": "needs store.url",
            "store.keySecret=key,store.url=none": "needs store.url",
            "store.url=none,store.claim=c": "only one",
            f"{PASSWORDS},tls.secret=t": "needs tls.secret and auth.secret",
            f"{PASSWORDS},auth.secret=a": "needs tls.secret and auth.secret",
            f"{both},config.etcd.auth.enable=false": "must not be false",
            "enabled=false": "condition",
            "fullnameOverride=a.b": "no dots",
            r"podLabels.app\.kubernetes\.io/name=x": "selects the pods",
            r"commonLabels.app\.kubernetes\.io/instance=x": "selects the pods",
        }.items():
            error = self.assertRaises(
                AssertionError, self.render, "", f"--set={values}"
            )
            self.assertIn(word, error.args[0].stderr)

    def test_notes(self) -> None:
        """They say what is not protected."""
        install = ("install", "etcd", CHART, "--dry-run=client")
        clear = f"--set=insecure=true,store.claim=c,{IN_THE_CLEAR}"
        self.assertIn("store.keySecret", self.helm(*install, clear))
        self.assertIn("need a certificate", self.helm(*install, SECURE))
        self.assertIn("no certificate", self.helm(*install, f"{SECURE},{PASSWORDS}"))
        self.assertNotIn(
            "store.keySecret", self.helm(*install, f"{KEYED},insecure=true")
        )
        self.assertRegex(
            self.helm(*install, TRIAL), "(?s)http://etcd.*no backups.*no TLS"
        )
        self.assertNotIn("WARNING", self.helm(*install, SECURE))

    def test_old_kubernetes(self) -> None:
        """The notes warn of the versions that ignore ``minReadySeconds``."""
        # Only `helm template` takes a version, and it prints no notes.
        chart = shutil.copytree(CHART, self.directory / "chart")
        notes = '{{ include "e2d/templates/NOTES.txt" . | quote }}'
        (chart / "templates/notes.yaml").write_text(f"kind: Notes\ntext: {notes}")
        for version, warns in {
            "1.31.4": True,
            "1.33.6-eks-1": True,
            "1.34.0-gke.1": False,
            "1.35.0": False,
        }.items():
            objects = self.objects(f"--kube-version={version}", chart=str(chart))
            [text] = (each["text"] for each in objects if each["kind"] == "Notes")
            self.assertEqual("minReadySeconds" in text, warns, version)

    def test_backup_key(self) -> None:
        """It encrypts without TLS, and is added to any other keys."""
        own = "/etc/e2d-store/backup.key"
        for options, files in {
            (): [own],
            (SECURE,): ["/etc/e2d-tls/escrow.pub", own],
            ("--set=config.snapshot.keyFiles={/a,/b}",): ["/a", "/b", own],
        }.items():
            text = self.file(KEYED, *options)
            snapshot = yaml.safe_load(text)["snapshot"]
            self.assertEqual(
                (snapshot["encryption"], snapshot["keyFiles"]), (True, files)
            )

    def test_names(self) -> None:
        """An override renames all objects, and all names in the configuration."""
        for values, name in {
            "nameOverride=kv": "etcd-kv",
            "nameOverride=etcd": "etcd",
            "nameOverride=kv,fullnameOverride=meta": "meta",
        }.items():
            options = (SECURE, OPTIONAL, f"--set={values}")
            names = {each["metadata"]["name"] for each in self.objects(*options)}
            self.assertEqual(names, {name, f"{name}-peers", f"{name}-e2d-config"})
            keys = yaml.safe_load(self.file(*options))
            peers = f"{name}-peers.default.svc.cluster.local"
            self.assertEqual(
                keys["discovery"]["initialPeers"][0], f"{name}-0.{peers}:7980"
            )
            self.assertEqual(keys["advertise"], "{host}." + peers)
            self.assertEqual(keys["cluster"]["name"], f"{name}.default")
            self.assertIn(name, keys["certs"]["altNames"])

    def test_dependency(self) -> None:
        """It needs a name, and can be switched off. Two share no name and no pod."""
        parent = parent_chart(self.directory / "app", CHART, "one", "two")
        error = self.assertRaises(AssertionError, self.objects, chart=parent)
        self.assertIn("fullnameOverride", error.args[0].stderr)
        off = self.objects("--set=one.enabled=false,two.enabled=false", chart=parent)
        self.assertEqual([each["kind"] for each in off], ["Service"])
        both = self.objects(
            "--set=one.fullnameOverride=a,two.fullnameOverride=b", chart=parent
        )
        names = {(each["kind"], each["metadata"]["name"]) for each in both}
        self.assertEqual(len(names), len(both))
        a, b = (each["spec"] for each in both if each["kind"] == "StatefulSet")
        self.assertNotEqual(a["selector"], b["selector"])

    def test_labels(self) -> None:
        """They reach the objects and the pods, but nothing that cannot change."""
        options = (
            OPTIONAL,
            "--set=commonLabels.team=kv",
            r"--set-string=podLabels.azure\.workload\.identity/use=true",
        )
        common = {**SELECTOR, "team": "kv"}
        for each in self.objects(*options):
            self.assertEqual(each["metadata"]["labels"], common)
            self.assertNotIn("team", str(each.get("spec", {}).get("selector")))
        spec = self.render("StatefulSet", *options)["spec"]
        self.assertEqual(
            spec["template"]["metadata"]["labels"],
            {**common, "azure.workload.identity/use": "true"},
        )
        self.assertEqual(spec["volumeClaimTemplates"][0]["metadata"], {"name": "data"})

    def test_registry(self) -> None:
        """The global one replaces the image's own, if that has one."""
        for repository, image in {
            "localhost/e2d": "mirror:5000/e2d:latest",
            "ghcr.io/owner/e2d": "mirror:5000/owner/e2d:latest",
            "owner/e2d": "mirror:5000/owner/e2d:latest",
        }.items():
            values = f"global.imageRegistry=mirror:5000,image.repository={repository}"
            pod = self.render("StatefulSet", f"--set={values}")["spec"]["template"]
            self.assertEqual(pod["spec"]["containers"][0]["image"], image)

    def test_optional_objects(self) -> None:
        """They are off by default."""
        self.assertEqual(
            {each["kind"] for each in self.objects()},
            {"Secret", "PodDisruptionBudget", "Service", "StatefulSet"},
        )

    def test_network_policy(self) -> None:
        """The own pods reach all ports, and others only the one that is for them."""
        clients = "--set=networkPolicy.clientsFrom[0].podSelector.matchLabels.app=a"
        policy = self.render("NetworkPolicy", OPTIONAL, clients)["spec"]
        own, client, metrics = policy["ingress"]
        [peers] = (e for e in self.objects() if e["metadata"]["name"] == "etcd-peers")
        self.assertEqual(policy["podSelector"], {"matchLabels": SELECTOR})
        self.assertEqual(own["from"], [{"podSelector": {"matchLabels": SELECTOR}}])
        self.assertEqual(
            [(each["port"], each.get("protocol")) for each in own["ports"]],
            [(each["port"], each.get("protocol")) for each in peers["spec"]["ports"]],
        )
        self.assertEqual(client["ports"], [{"port": 2379}])
        self.assertEqual(
            client["from"], [{"podSelector": {"matchLabels": {"app": "a"}}}]
        )
        self.assertEqual(
            metrics, {"ports": [{"port": 7981}], "from": [{"namespaceSelector": {}}]}
        )

    def test_service_monitor(self) -> None:
        """It scrapes each pod once, also an unready one, as a job of the alerts."""
        label = "--set=serviceMonitor.labels.release=prometheus"
        monitor = self.render("ServiceMonitor", OPTIONAL, label)
        self.assertEqual(monitor["metadata"]["labels"]["release"], "prometheus")
        [endpoint] = monitor["spec"]["endpoints"]
        [scraped] = (
            each
            for each in self.objects()
            if each["kind"] == "Service"
            and endpoint["port"] in {port["name"] for port in each["spec"]["ports"]}
        )
        self.assertTrue(scraped["spec"]["publishNotReadyAddresses"])
        self.assertEqual(
            scraped["metadata"]["labels"], monitor["spec"]["selector"]["matchLabels"]
        )
        [job] = (
            e["replacement"]
            for e in endpoint["relabelings"]
            if e["targetLabel"] == "job"
        )
        alerts = (ROOT / "docs/alerts.yml").read_text()
        [pattern] = set(re.findall('job=~"(.*?)"', alerts))
        self.assertRegex(job, f"^{pattern}$")

    def test_alerts(self) -> None:
        """The packaged chart has those of the manual, by default without links."""
        self.helm("package", CHART, f"--destination={self.directory}")
        [package] = self.directory.glob("*.tgz")
        objects = self.objects(OPTIONAL, chart=str(package))
        [rule] = (each for each in objects if each["kind"] == "PrometheusRule")
        alerts = yaml.safe_load((ROOT / "docs/alerts.yml").read_text())
        _claim, *groups = rule["spec"]["groups"]
        for group, written in zip(groups, alerts["groups"], strict=True):
            for each, original in zip(group["rules"], written["rules"], strict=True):
                self.assertIn(original.pop("expr"), each.pop("expr"))
                original.get("annotations", {}).pop("runbook_url", None)
        self.assertEqual(groups, alerts["groups"])
