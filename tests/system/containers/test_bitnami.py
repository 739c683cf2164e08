"""
The manual's commands for moving from Bitnami's chart, and for a total loss.

Helm, the API server, the StatefulSet controller and etcd are real. A small chart stands
in for Bitnami's, a claim for the bucket, and podman for ``kubectl exec``.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable
from pathlib import Path

from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.chart import CHART, E2D, PASSWORD, api_server
from tests.harness.containers.kubelet import PodmanKubelet
from tests.harness.containers.podman import IMAGE, Podman
from tests.harness.kubernetes.control_plane import kubernetes_missing
from tests.harness.packaging.environments import must, run
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long, scaled
from tests.packaging.tree import ROOT

OLD_CHART = str(ROOT / "tests/fixtures/bitnami-layout")
LOGIN = f"--user=shop:{PASSWORD}"
BLANKS = {
    "deploy/helm/e2d": CHART,
    "BITNAMI_CHART": OLD_CHART,
    "REGISTRY": "localhost",
    "store.url=s3://BUCKET/etcd/,store.secret=etcd-store": "store.claim=backups",
    'url: "s3://BUCKET/etcd/", secret: etcd-store': "claim: backups",
}
KUBECTL = """
kubectl() {
    if [ "$1" != exec ]; then command kubectl "$@"; return; fi
    pod=$2; shift 3
    podman --url "$DOCKER_HOST" exec "$pod" "$@"
}
"""

(
    SAVE, UNINSTALL, INSTALL, RECOVER, GROW, CREATE_CA, STAGES, LAST_STAGE, OLD_NAMES,
    INSTALL_OLD,
) = blocks("from-bitnami", "sh")  # fmt: skip
VALUES, TLS_VALUES = blocks("from-bitnami", "yaml")
NO_STORE = re.sub(r"store: .*\n", "", VALUES)
START, ROLL_OUT = INSTALL.splitlines()


class MoveTestCase(SynchronousTestCase):
    """A control plane, a node, and a shell in which to type."""

    skip = kubernetes_missing()
    timeout = 3600

    def setUp(self) -> None:
        """Start them."""
        self.podman = Podman(self)
        self.podman.serve()
        self.directory = directory = Path(self.mktemp()).absolute()
        self.kube = api_server(self, directory)
        self.kube.control("--controllers=statefulset,serviceaccount,garbagecollector")
        self.node = PodmanKubelet(self.kube, self.podman, "default", directory)
        running = self.node.running()
        running.__enter__()
        self.addCleanup(running.__exit__, None, None, None)
        (directory / "store.env").write_text("AWS_REGION=none\n")

    def type(self, script: str) -> str:
        """Run lines of the manual, which must succeed; what they printed."""
        for blank, value in BLANKS.items():
            script = script.replace(blank, value)
        variables = {**self.podman.variables, **self.kube.variables}
        variables["PATH"] = f"{E2D.parent}:{variables['PATH']}"
        variables["XDG_RUNTIME_DIR"] = str(self.directory)
        shell = ("bash", "-eo", "pipefail", "-c", KUBECTL + script)
        done = run(*shell, cwd=self.directory, env=variables, seconds=scaled(600))
        self.node.check()
        return must(done).out

    def wait(self, what: str, reached: Callable[[], object]) -> None:
        """Wait, unless a pod cannot be run."""
        until(what, lambda: self.node.check() or reached(), scaled(300), poll=1)

    def uninstall(self) -> None:
        """Delete the release, and wait until its pods are gone."""
        self.kube.helm("uninstall", "etcd")
        path = "/api/v1/namespaces/default/pods"
        self.wait(
            "its pods are gone", lambda: not self.kube.request("GET", path)["items"]
        )

    def make_old_image(self, line: str) -> None:
        """Make the image of the old chart, with one minor version of etcd."""
        self.podman("create", "--name=plain", IMAGE)
        programs = (ROOT / f"build/etcd/{line}/usr/bin").resolve()
        self.podman("cp", programs, f"plain:/opt/etcd-{line}")
        start = '--change=ENTRYPOINT ["/bin/sh", "/etc/plain-etcd/start"]'
        self.podman("commit", "--quiet", start, "plain", "localhost/plain-etcd")
        self.podman("rm", "plain")

    def install_old(self, line: str, *values: str) -> None:
        """Run the old chart, and give it a key, root and an application's user."""
        self.make_old_image(line)
        password = f"auth.rbac.rootPassword={PASSWORD}"
        self.type(f"""
            helm install etcd BITNAMI_CHART --set-string line={line} \\
                --set {",".join((password, *values))}
            kubectl rollout status statefulset/etcd
            ctl() {{ kubectl exec etcd-0 -- etcdctl "$@"; }}
            ctl put /shop/old kept
            ctl role add shop
            ctl role grant-permission shop --prefix readwrite /shop/
            for user in root shop; do
                ctl user add $user:{PASSWORD}
                ctl user grant-role $user $user
            done
            ctl auth enable
        """)

    def leave_old(self, values: str) -> None:
        """Follow the page up to the installation."""
        self.type(f"cat >values.yaml <<'END'\n{values}END\n{SAVE}{UNINSTALL}")
        self.assertEqual((self.directory / "password").read_text(), PASSWORD)
        self.assertNotEqual(self.kube.attempt("get", "secret", "etcd").returncode, 0)
        self.assertIn(b"/shop/old", (self.directory / "before.db").read_bytes())

    def await_log(self, *phrases: str, pod: str = "etcd-0") -> str:
        """Wait for a line with these phrases in a pod's log."""

        def find() -> str | None:
            self.node.check()
            lines = self.podman.logs(pod).splitlines()
            return next((it for it in lines if all(p in it for p in phrases)), None)

        return until(f"{pod} logs {phrases}", find, scaled(300), poll=2)

    def assert_advises(self, values: str, *phrases: str) -> None:
        """With these values, the first pod says this. The release is then deleted."""
        self.type(f"{START} --set {values}")
        self.await_log(*phrases)
        self.uninstall()

    def assert_serves(self, *options: str, pod: str = "etcd-2") -> None:
        """The application's user has the old key, and writes a new one."""
        ctl = f"kubectl exec {pod} -- etcdctl {LOGIN} {' '.join(options)}"
        self.assertEqual(self.type(f"{ctl} get /shop/old"), "/shop/old\nkept\n")
        self.assertEqual(self.type(f"{ctl} put /shop/new also"), "OK\n")

    def assert_has_new_key(self, pod: str) -> None:
        """A pod has the key that `assert_serves` wrote."""
        get = f"kubectl exec {pod} -- etcdctl {LOGIN} get /shop/new"
        self.assertEqual(self.type(get), "/shop/new\nalso\n")

    def assert_only_tls(self) -> None:
        """The CA and a password are enough, and plaintext is refused."""
        self.assert_serves(*over_tls("etcd-2"))
        ask = "podman exec etcd-2 curl -fsm10 http://127.0.0.1:2379/version"
        self.assertNotEqual(self.podman.run(*ask.split()).code, 0)

    @step
    def go_back(self) -> None:
        """Each of the old chart's pods has what was written under e2d."""
        self.type(OLD_NAMES + INSTALL_OLD)
        for ordinal in range(3):
            self.assert_has_new_key(f"etcd-{ordinal}")
        self.assert_serves()


def over_tls(pod: str) -> tuple[str, str]:
    """The options with which etcdctl in a pod reaches it without a certificate."""
    host = f"{pod}.etcd-peers.default.svc.cluster.local"
    return f"--endpoints=https://{host}:2379", "--cacert=/etc/e2d-tls/ca.crt"


@long
class MoveTests(MoveTestCase):
    """Each way of the page "From Bitnami" keeps the keys and the users."""

    def test_with_store(self) -> None:
        """Three members move by themselves, and back."""
        self.install_old("3.6")
        self.leave_old(VALUES)
        self.type(INSTALL)
        self.assert_serves()
        self.go_back()

    def test_without_store(self) -> None:
        """The log advises the page's command."""
        self.install_old("3.5")
        self.leave_old(NO_STORE)
        self.type(START)
        self.await_log("run `e2d recover", "store.url")
        self.type(RECOVER + ROLL_OUT)
        self.assert_serves()

    def test_one_member(self) -> None:
        """It gets TLS at once, becomes three, and goes back as three."""
        self.install_old("3.5", "replicaCount=1")
        self.type(CREATE_CA)
        self.leave_old(NO_STORE + TLS_VALUES)
        self.type(START)
        advice = "set replicas=1, or run `e2d scale 3"
        self.wait("it warns", lambda: advice in str(self.podman.status("etcd-0")))
        self.type(GROW + ROLL_OUT)
        self.assert_only_tls()
        self.go_back()

    def test_tls_in_stages(self) -> None:
        """Clients without TLS are served until the last stage."""
        self.install_old("3.5")
        self.type(CREATE_CA)
        self.leave_old(VALUES + TLS_VALUES)
        self.type(STAGES)
        self.assert_serves()
        self.type(LAST_STAGE)
        self.assert_only_tls()

    def test_old_tls(self) -> None:
        """Members that had TLS among themselves need TLS, and no stages."""
        self.install_old("3.6", "auth.peer.useAutoTLS=true")
        self.type(CREATE_CA)
        self.leave_old(VALUES)
        self.assert_advises("tls.secret=", "E2D-W31", "tls.secret")
        with (self.directory / "values.yaml").open("a") as values:
            values.write(TLS_VALUES)
        self.type(INSTALL)
        self.assert_only_tls()


@long
class UnsuitableValuesTests(MoveTestCase):
    """A pod names the value to change, and the data stays usable."""

    def test_three_members(self) -> None:
        """After each mistake, the old chart still runs, and the move still works."""
        self.install_old("3.5")
        self.type(CREATE_CA)
        self.leave_old(VALUES)
        self.assert_advises("tls.secret=etcd-tls", "accept", "config.certs.migration")
        self.assert_advises("replicas=1", "install it again with replicas=3")
        self.type(f"{START} --set auth.secret=")
        self.await_log("cancelled", "auth.secret")
        self.type(INSTALL_OLD)
        self.assert_serves()
        self.uninstall()
        self.type(START)
        self.await_log("run `e2d recover")
        self.type(RECOVER + ROLL_OUT)
        self.assert_has_new_key("etcd-1")

    def test_one_member(self) -> None:
        """The owner, the etcd and the password are wrong, and then right."""
        self.install_old("3.6", "replicaCount=1")
        self.leave_old(NO_STORE.replace("replicas: 3", "replicas: 1"))
        self.type("kubectl create secret generic other --from-literal=password=wrong")
        others = "podSecurityContext.runAsUser=7980,podSecurityContext.runAsGroup=7980"
        self.assert_advises(
            f"{others},podSecurityContext.fsGroup=7980", "denied", "podSecurityContext"
        )
        older = "config.etcd.binary=/usr/bin/etcd"
        self.assert_advises(older, "etcd 3.6", "remove config.etcd.binary")
        self.assert_advises("auth.secret=", "E2D-W11", "auth.secret")
        self.assert_advises("auth.secret=other", "wrong", "auth.secret")
        self.type(INSTALL)
        self.assert_serves(pod="etcd-0")

    def test_older_etcd(self) -> None:
        """The path in the log upgrades data of 3.4."""
        self.install_old("3.4")
        self.leave_old(VALUES)
        self.type(START)
        line = self.await_log("E2D-H22", "config.etcd.binary")
        self.uninstall()
        [path] = re.findall(r"etcd\.binary to (\S+)", line)
        self.type(f"{START} --set config.etcd.binary={path}\n{ROLL_OUT}")
        self.uninstall()
        self.type(INSTALL)
        self.assert_serves()


@long
class TotalLossTests(MoveTestCase):
    """Only ``keep/`` and the store are left."""

    def lose_everything(self) -> None:
        """Kill the pods once all is stored, and delete what Kubernetes had."""
        self.type("kubectl exec etcd-0 -- e2d wait --for backed-up")
        self.podman("kill", *self.node.addresses)
        self.uninstall()
        self.type("kubectl delete secret --all")
        for claim in self.node.claim("backups").parent.glob("data-*"):
            shutil.rmtree(claim)

    def test_story(self) -> None:
        """The release returns under its name, and then with a new name and password."""
        install, check = blocks("in-containers", "sh")
        self.type(blocks("helm", "sh")[0] + check)
        self.type("kubectl exec etcd-0 -- e2d etcdctl put /shop/old kept; rm -r node")
        get = "kubectl exec {}-1 -- e2d etcdctl get /shop/old --print-value-only"

        self.lose_everything()
        self.assertIn("generation 2", self.type(install + check))
        self.assertEqual(self.type(get.format("etcd")), "kept\n")

        self.lose_everything()
        (self.directory / "keep/node/pki/password").write_text("a new one")
        renamed = install.strip().replace("install etcd", "install other")
        self.type(f"{renamed} --set config.cluster.name=etcd.default")
        line = self.await_log("E2D-H23", "recover --gone", pod="other-0")
        [recover] = re.findall(r"`(e2d recover --gone [^`]+)`", line)
        self.type(f"kubectl exec other-0 -- {recover} --yes")
        self.type("kubectl rollout status statefulset/other")
        self.assertEqual(self.type(get.format("other")), "kept\n")
