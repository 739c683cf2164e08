"""The page of the agent's chart, typed beside an etcd with a password."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Sequence
from functools import partial
from typing import Any

import yaml

from tests.docs.pages import blocks
from tests.harness.containers.bitnami import INSTALL, LOGIN, UNINSTALL, BitnamiTestCase
from tests.harness.containers.chart import PASSWORD, chart_of_1_6, image_of_1_6
from tests.harness.monitoring.prometheus import PROMETHEUS, Prometheus
from tests.harness.packaging.environments import must, run
from tests.harness.stories import step
from tests.options import long

[VALUES] = blocks("agent-helm", "yaml")
START, UNDO, BUILD, SWAP, LEAVE = blocks("agent-helm", "sh")
BACKED_UP = LEAVE.splitlines()[0]
ROOT = f"kubectl exec etcd-0 -- etcdctl --user=root:{PASSWORD}"
AGENTS = ("backup-0", "backup-1", "backup-2")
DOMAIN = "etcd-headless.default.svc.cluster.local"
CERTIFICATES = f"""
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90"
$new -subj /CN=ca -keyout ca.key -out ca.crt
$new -subj /CN=etcd -keyout key.pem -out cert.pem -CA ca.crt -CAkey ca.key \\
    -addext basicConstraints=CA:false \\
    -addext 'subjectAltName=DNS:{DOMAIN},DNS:*.{DOMAIN},IP:127.0.0.1'
kubectl create secret generic etcd-certs --from-file={{ca.crt,cert.pem,key.pem}}
"""


class AgentChartTestCase(BitnamiTestCase):
    """The namespace admits only restricted pods."""

    def setUp(self) -> None:
        """Label it, and write the page's values."""
        super().setUp()
        level = "pod-security.kubernetes.io/enforce=restricted"
        self.kube.kubectl("label", "namespace", "default", level)
        self.type(f"cat >agent.yaml <<'END'\n{VALUES}END")

    def await_status(self, phrase: str, pods: Sequence[str] = AGENTS) -> None:
        """Wait until each agent's status has this phrase."""

        def has_all() -> bool:
            return all(phrase in self.status(pod) for pod in pods)

        self.wait(f"the agents say {phrase}", has_all)

    def status(self, pod: str) -> str:
        """The output of ``e2d status`` in a pod, with its lines joined."""
        return " ".join(self.podman.attempt("exec", pod, "e2d", "status").out.split())


@long
class WaysBackTests(AgentChartTestCase):
    """etcd has a password."""

    def test_story(self) -> None:
        """The backups lead back in three ways."""
        self.install()
        good = self.undo()
        last = self.lose_volumes()
        self.restore(last)
        self.move(good)
        self.move_without_volumes()

    def revision(self) -> int:
        """That of etcd now."""
        return json.loads(self.type(f"{ROOT} get a -w json"))["header"]["revision"]

    def delete_volumes(self) -> None:
        """Empty the claims of the members, which are stopped."""
        for claim in self.node.claim("backups").parent.glob("data-*"):
            shutil.rmtree(claim)

    @step
    def install(self) -> None:
        """Each agent logs in with the other chart's Secret. The store is encrypted."""
        self.install_old("3.5")
        self.type(START)
        self.await_status("backups current")
        agents = self.type(f"{ROOT} get --prefix /.e2d/agents/ --print-value-only")
        self.assertEqual(
            len({json.loads(it)["member"] for it in agents.splitlines()}), 3
        )
        verified = self.type("kubectl exec backup-0 -- e2d snapshot verify")
        self.assertNotIn("not encrypted", verified)

    @step
    def undo(self) -> int:
        """A deleted key returns, although etcd has forgotten it. Its last revision."""
        self.type(f"{ROOT} put /shop/gone once")
        good = self.revision()
        self.type(f"{ROOT} del --prefix /shop/\n{BACKED_UP}")
        self.type(f"{ROOT} compact {self.revision()}")
        printed = self.type(f"exec <<<y\n{UNDO.replace('REVISION', str(good))}")
        self.assertRegex(printed, rf"\b{good + 1}\b.*deleted 2 keys")
        self.assertIn("put back 2 keys", printed)
        self.type(f"{ROOT} del /shop/gone")
        self.assert_serves()
        return good

    @step
    def lose_volumes(self) -> int:
        """Old and new agents halt, and no pod gets a used volume. The last revision."""
        last = self.revision()
        self.type(f"{BACKED_UP}\n" + "\n".join(BUILD.splitlines()[:2]))
        self.delete_volumes()
        self.type("\n".join(SWAP.splitlines()[-2:]))
        self.assertEqual(self.type("kubectl exec etcd-0 -- etcdctl get /shop/old"), "")
        self.await_status("E2D-H27")
        self.type(f"{LEAVE.splitlines()[1]}\n{START.splitlines()[3]}")
        self.await_status("E2D-H27")
        self.assertIn("may still use", self.type(f"! {BUILD.splitlines()[2]} 2>&1"))
        return last

    @step
    def restore(self, last: int) -> None:
        """Keys, users and roles return at a higher revision, and backups go on."""
        self.assertEqual(len(re.findall("^Built", self.type(BUILD), re.MULTILINE)), 3)
        self.type(SWAP)
        for ordinal in range(3):
            self.assert_has_new_key(f"etcd-{ordinal}")
            kept = self.node.claim(f"data-etcd-{ordinal}") / "data.~1~/member"
            self.assertTrue(kept.is_dir())
        self.assertGreater(self.revision(), last + 1000)
        outside = f"! kubectl exec etcd-1 -- etcdctl {LOGIN} put /other a 2>&1"
        self.assertIn("permission denied", self.type(outside))
        self.assert_serves()
        self.await_status("backups current")

    @step
    def move(self, good: int) -> None:
        """e2d's chart adds to the store, and undoes a delete from the agents' time."""
        self.type(LEAVE)
        must(run("cp", "-a", self.node.claim("backups"), self.directory / "store"))
        values = blocks("from-bitnami", "yaml")[0]
        [store] = re.findall(r"store: .*", VALUES)
        *skipped, uninstall = UNINSTALL.split("\n", 3)
        self.assertIn("create secret generic etcd-store", skipped[-1])
        self.leave_old(re.sub(r"store: .*", store, values), uninstall)
        self.type(INSTALL)
        self.assert_serves()
        e2d = "kubectl exec etcd-0 -- e2d"
        self.type(f"{e2d} wait --for backed-up --timeout 5m")
        self.type(f"{e2d} keys restore /shop/gone --revision {good} --yes")
        self.assertEqual(self.type(f"{ROOT} get /shop/gone"), "/shop/gone\nonce\n")

    @step
    def move_without_volumes(self) -> None:
        """e2d's chart restores from the store as the agents have left it."""
        self.uninstall()
        self.delete_volumes()
        shutil.rmtree(store := self.node.claim("backups"))
        must(run("cp", "-a", self.directory / "store", store))
        start, roll_out = INSTALL.splitlines()
        self.type(f"{start} --set config.recovery.requireSnapshot=true")
        # Its status also names the code while only another pod has halted.
        self.await_status("NOT serving, halted (E2D-H23)", ["etcd-0"])
        [recover] = set(
            re.findall(r"`(e2d recover --gone .+?)`", self.status("etcd-0"))
        )
        self.type(f"kubectl exec etcd-0 -- {recover} --yes\n{roll_out}")
        self.assert_has_new_key("etcd-1")
        self.assert_serves()


@long
class UpgradeTests(AgentChartTestCase):
    """The agents were installed with the chart and the e2d of 1.6, without a key."""

    def test_reused_values(self) -> None:
        """Their unencrypted backups go on, although no value asks for those."""
        self.install_old("3.6")
        old = chart_of_1_6(self.directory, "e2d-agent")
        values = f"store.keySecret=,{image_of_1_6(self.podman)}"
        self.type(f"helm install backup {old} -f agent.yaml --set {values} --wait")
        self.type(BACKED_UP)
        self.type(f"""
            helm upgrade backup deploy/helm/e2d-agent --reuse-values \\
                --set image.tag=latest --wait
            kubectl rollout status statefulset/backup
            {ROOT} put /shop/new also
            {BACKED_UP}
        """)
        self.await_status("backups current")
        file = self.type("kubectl exec backup-0 -- cat /etc/e2d/e2d.yaml")
        self.assertNotIn("encryption", file)


@long
class CertificatesTests(AgentChartTestCase):
    """etcd asks for certificates too, and Prometheus watches the agents."""

    skip = AgentChartTestCase.skip or (None if PROMETHEUS else "needs Prometheus")

    def test_story(self) -> None:
        """An agent that was given the Service names the members, and those work."""
        self.type(CERTIFICATES)
        self.install_old("3.6", "auth.client.existingSecret=etcd-certs")
        self.use_members(self.use_service())
        self.drop_password()

    def await_series(self, query: str, pods: Sequence[str]) -> Prometheus:
        """Watch these pods with the chart's rules, until each has such a series."""
        text = self.type(
            "helm template backup deploy/helm/e2d-agent -f agent.yaml"
            " --set serviceMonitor.enabled=true,prometheusRule.enabled=true"
        )
        specs = {it["kind"]: it.get("spec") for it in yaml.safe_load_all(text)}
        rules = self.directory / "rules.yml"
        rules.write_text(json.dumps(specs["PrometheusRule"]))
        scrape = self.scrape_config(specs["ServiceMonitor"], pods)
        with self.podman.entered():
            prometheus = Prometheus(
                self, {}, scrape_configs=[scrape], rule_files=[str(rules)]
            )

        def has_all() -> bool:
            found = self.series(prometheus, query)
            return {each["instance"] for each in found} == set(pods)

        self.wait(f"Prometheus has {query}", has_all)
        return prometheus

    def scrape_config(self, monitor: dict[str, Any], pods: Sequence[str]) -> object:
        """The job that the Prometheus Operator would make of a ServiceMonitor."""
        [endpoint] = monitor["endpoints"]
        service = self.kube.request("GET", "/api/v1/namespaces/default/services/backup")
        ports = {each["name"]: each["targetPort"] for each in service["spec"]["ports"]}
        keys = {"targetLabel": "target_label", "sourceLabels": "source_labels"}
        return {
            "job_name": "monitor",
            "static_configs": [
                {
                    "targets": [
                        f"{self.node.addresses[pod]}:{ports[endpoint['port']]}"
                    ],
                    "labels": {"__meta_kubernetes_pod_name": pod},
                }
                for pod in pods
            ],
            "relabel_configs": [
                {keys.get(key, key): value for key, value in each.items()}
                for each in endpoint["relabelings"]
            ],
        }

    def series(self, prometheus: Prometheus, query: str) -> list[dict[str, str]]:
        """The labels of a query's results."""
        with self.podman.entered():
            found = prometheus.ask("query", {"query": query})["result"]
        return [each["metric"] for each in found]

    @step
    def use_service(self) -> list[str]:
        """The agent halts, and an alert is due. The addresses that it advises."""
        *secrets, install = START.splitlines()[:4]
        tls = "tls.secret=etcd-certs,tls.cert=cert.pem,tls.key=key.pem"
        self.type("\n".join(secrets))
        self.type(f"{install} --set '{tls},members={{{DOMAIN}:2379}}'")
        self.await_status("E2D-H28", AGENTS[:1])
        halted = 'ALERTS{alertname="E2dHalted", job="e2d/default/backup"}'
        self.await_series(halted, AGENTS[:1])
        [advised] = set(re.findall(r"one member \((.*?)\)", self.status("backup-0")))
        return advised.split(", ")

    @step
    def use_members(self, members: list[str]) -> None:
        """Three agents run, a drill passes in such a pod, and no alert is due."""
        self.assertEqual(members, [f"etcd-{it}.{DOMAIN}:2379" for it in range(3)])
        self.upgrade(f"members={{{','.join(members)}}},config.snapshot.drill.delay=1s")
        prometheus = self.await_series("e2d_backups_current == 1", AGENTS)
        for query in (
            "e2d_drill_last_success_timestamp_seconds > 0",
            "e2d:own_rules and on () absent(ALERTS)",
        ):
            self.wait(query, partial(self.series, prometheus, query))

    @step
    def drop_password(self) -> None:
        """The certificate is enough for an etcd without users."""
        self.type(f"{ROOT} auth disable")
        self.upgrade("auth.secret=")

    def upgrade(self, values: str) -> None:
        """Change the release, and wait until a new write is backed up."""
        self.type(f"""
            helm upgrade backup deploy/helm/e2d-agent --reuse-values --set '{values}'
            kubectl rollout status statefulset/backup
            {ROOT} put /shop/new also
            {BACKED_UP}
        """)
        self.await_status("backups current")
