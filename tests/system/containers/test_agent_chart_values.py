"""What Helm renders of the values of the agent's chart. No pod runs."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import yaml

from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.chart import (
    AGENT_CHART,
    CHART,
    E2D,
    IN_THE_CLEAR,
    api_server,
    chart_of_1_6,
    files_in,
    parent_chart,
)
from tests.harness.kubernetes.control_plane import Kubernetes, kubernetes_missing
from tests.harness.packaging.environments import must, run
from tests.options import long

MEMBERS = [f"shop-etcd-{ordinal}.shop-etcd-headless:2379" for ordinal in range(3)]
LEAST = f"--set=members={{{','.join(MEMBERS)}}},store.claim=backups,store.keySecret=key"
SECRETS = (
    "--set=tls.secret=certs,tls.cert=cert.pem,tls.key=key.pem,"
    "auth.secret=etcd,auth.key=etcd-root-password"
)


@long
class AgentValuesTests(SynchronousTestCase):
    """Helm has no API server, unless a test starts one."""

    skip = kubernetes_missing()

    def setUp(self) -> None:
        """Give Helm a home."""
        self.directory = Path(self.mktemp()).absolute()
        self.helm = Kubernetes(self.directory).helm

    def render(self, kind: str, *options: str) -> list[dict[str, Any]]:
        """The objects of a kind in the release ``backup``."""
        text = self.helm("template", "backup", AGENT_CHART, LEAST, *options)
        return [it for it in yaml.safe_load_all(text) if it and it["kind"] == kind]

    def test_one_agent_for_each_member(self) -> None:
        """Each pod's file has another member, and the name that e2d's chart uses."""
        [files], [agents] = self.render("Secret"), self.render("StatefulSet")
        configs = [yaml.safe_load(files_in(files)[f"backup-{it}"]) for it in range(3)]
        self.assertEqual([each["clientAddr"] for each in configs], MEMBERS)
        self.assertEqual(configs[2]["cluster"], {"name": "shop-etcd.default"})
        self.assertEqual(agents["spec"]["replicas"], 3)
        self.assertEqual(self.render("Pod"), [])

    def test_network_policy(self) -> None:
        """The agents have the label that APISIX's etcd admits, if no value says no."""

        def labels(*options: str) -> dict[str, str]:
            [agents] = self.render("StatefulSet", *options)
            self.assertNotIn("client", str(agents["spec"]["selector"]))
            return agents["spec"]["template"]["metadata"]["labels"]

        apisix = "--set=members={apisix-etcd-0.apisix-etcd-headless:2379}"
        self.assertEqual(labels(apisix)["apisix-etcd-client"], "true")
        own = labels("--set-string=podLabels.shop-etcd-client=false")
        self.assertEqual(own["shop-etcd-client"], "false")

    def test_name_with_service(self) -> None:
        """The Service and a pod give one name, or a restore would refuse the backup."""
        for member, name in (
            ("shop-etcd:2379", "shop-etcd"),
            ("shop-etcd-headless.default.svc:2379", "shop-etcd"),
            ("shop-etcd-0:2379", "shop-etcd"),
            ("10.0.0.1:2379", "etcd"),
            ("[fd00::1]:2379", "etcd"),
        ):
            [files] = self.render("Secret", f"--set=members={{{member}}}")
            config = yaml.safe_load(files_in(files)["backup-0"])
            self.assertEqual(config["cluster"], {"name": f"{name}.default"})

    def test_upgrade_during_restore(self) -> None:
        """A restore's pods would keep the old values, so they must be deleted first."""
        kube = api_server(self, self.directory / "server")
        kube.kubectl("create", "serviceaccount", "default")
        kube.helm("install", "backup", AGENT_CHART, LEAST, "--set=restore.enabled=true")
        upgrade = ("upgrade", "backup", AGENT_CHART, "--reuse-values")
        kube.helm(*upgrade)
        for value in ("config.cluster.name=other", "store.secret=other"):
            with self.assertRaisesRegex(AssertionError, "stderr=.*restore.enabled="):
                kube.helm(*upgrade, f"--set={value}")
        kube.helm(*upgrade, "--set=store.secret=other,restore.enabled=false")
        kube.helm(*upgrade, "--set=restore.enabled=true")
        self.assertIn("other", kube.kubectl("get", "pods", "-o=jsonpath={..envFrom}"))

    def test_upgrade_and_key(self) -> None:
        """An upgrade neither drops the key unasked, nor adds it in vain."""
        kube = api_server(self, self.directory / "server")
        upgrade = ("upgrade", "backup", AGENT_CHART, "--reuse-values")
        kube.helm("install", "backup", chart_of_1_6(self.directory, "e2d-agent"), LEAST)
        for _ in ("in a ConfigMap", "in a Secret"):
            with self.assertRaisesRegex(AssertionError, "stderr=.*without store.key"):
                kube.helm(*upgrade, "--set=store.keySecret=")
            kube.helm(*upgrade)
        self.assertEqual(kube.kubectl("get", "configmaps", "-o=name"), "")
        kube.helm(*upgrade, f"--set=store.keySecret=,{IN_THE_CLEAR}")
        with self.assertRaisesRegex(AssertionError, "stderr=.*would encrypt nothing"):
            kube.helm(*upgrade, "--set=store.keySecret=key")

    def test_key_is_kept(self) -> None:
        """Someone who types a page again still has the key of the backups."""
        self.directory.mkdir(exist_ok=True)
        key = self.directory / "backup.key"
        for page in ("agent-helm", "helm"):
            [line] = re.findall(".*> backup.key.*", "".join(blocks(page, "sh")))
            key.unlink(missing_ok=True)
            must(run("sh", "-c", line, cwd=self.directory))
            first = key.read_text()
            must(run("sh", "-c", line, cwd=self.directory))
            self.assertEqual((len(first), key.read_text()), (65, first))
            self.assertEqual(key.stat().st_mode & 0o77, 0)

    def test_config_check(self) -> None:
        """e2d accepts the file, with only those files that the pod would have."""
        must(run(E2D, "init", "--store=none", "--out-dir", self.directory))
        client = self.directory / "keep/client"
        secrets = {
            "ca.crt": (client / "ca.crt").read_text(),
            "cert.pem": (client / "client.crt").read_text(),
            "key.pem": (client / "client.key").read_text(),
            "etcd-root-password": "secret",
            "backup.key": "5a" * 32,
        }
        for number, further in enumerate(("", ",tls.cert=,tls.key=")):
            here = self.directory / str(number)
            [agents] = self.render("StatefulSet", SECRETS + further)
            for volume in agents["spec"]["template"]["spec"]["volumes"]:
                for item in volume.get("secret", {}).get("items", ()):
                    path = here / f"etc/e2d-{volume['name']}" / item["path"]
                    path.parent.mkdir(parents=True, exist_ok=True)
                    path.touch(0o600)
                    path.write_text(secrets[item["key"]])
            [files] = self.render("Secret", SECRETS + further)
            text = files_in(files)["backup-0"]
            for folder in ("/etc/", "/var/"):
                text = text.replace(folder, f"{here}{folder}")
            (here / "var/backups/e2d").mkdir(parents=True)
            (here / "e2d.yaml").write_text(text)
            must(run(E2D, "config", "check", "-c", here / "e2d.yaml"))

    def test_restore(self) -> None:
        """Each member's claim gets a pod, which the agents' selector does not match."""
        pods = self.render("Pod", "--set=restore.enabled=true")
        [service] = self.render("Service")
        claim = {"claimName": "data-shop-etcd-2"}
        self.assertEqual(len(pods), 3)
        self.assertIn(
            {"name": "member", "persistentVolumeClaim": claim},
            pods[2]["spec"]["volumes"],
        )
        labels = pods[2]["metadata"]["labels"]
        self.assertFalse(service["spec"]["selector"].items() <= labels.items())

    def test_monitoring(self) -> None:
        """The monitor finds the Service's port, and the rules have an agent's alert."""
        enabled = "--set=serviceMonitor.enabled=true,prometheusRule.enabled=true"
        [monitor] = self.render("ServiceMonitor", enabled)
        [service], [endpoint] = self.render("Service"), monitor["spec"]["endpoints"]
        selector = monitor["spec"]["selector"]["matchLabels"]
        self.assertEqual(selector, service["metadata"]["labels"])
        self.assertEqual(endpoint["port"], service["spec"]["ports"][0]["name"])
        self.assertIn("E2dBackupsAtRisk", str(self.render("PrometheusRule", enabled)))

    def test_dependency(self) -> None:
        """Beside e2d's own chart, its objects do not take the parent's name."""
        parent = parent_chart(self.directory / "app", CHART, "kv")
        shutil.copytree(AGENT_CHART, f"{parent}/charts/e2d-agent")
        values = "e2d-agent.members={a:1},e2d-agent.store.claim=a,kv.nameOverride=kv"
        text = self.helm("template", "shop", parent, "--is-upgrade", f"--set={values}")
        services = (it for it in yaml.safe_load_all(text) if it["kind"] == "Service")
        self.assertEqual(
            {each["metadata"]["name"] for each in services},
            {"shop", "shop-kv", "shop-kv-peers", "shop-e2d-agent"},
        )

    def test_refusals(self) -> None:
        """A value that cannot work is named."""
        for values, word in (
            ("members=[]", "HOST:PORT"),
            ('members=["http://etcd:2379"]', "HOST:PORT"),
            ('members=["etcd:2379","etcd:2379"]', "twice"),
            ('members=["10.0.0.1:2379"],restore.enabled=true', "StatefulSet's pod"),
            ('store.claim=""', "exactly one"),
            ('store.url="s3://a/b/"', "exactly one"),
            ('store.claim="",store.url="file:///a/"', "lost with"),
            ('tls.key=""', "both"),
            ('config.clientAddr="a:1"', "in members"),
            ('config.dataDir="/a"', "config.dataDir"),
            ('config.etcd.extraArgs=["--a"]', "extraArgs"),
            ('store.claim="",store.url="none"', "only makes backups"),
            ('podLabels={"app.kubernetes.io/name":"a"}', "selects"),
            ("replicas=3", "replicas"),
        ):
            least = f'members=["{MEMBERS[0]}"],store.claim="backups"'
            with self.assertRaisesRegex(AssertionError, f"stderr=.*{word}"):
                self.helm("template", "a", AGENT_CHART, f"--set-json={least},{values}")
