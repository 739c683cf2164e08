"""The manual's commands for moving from Bitnami's chart, and for a total loss."""

from __future__ import annotations

import re
import shutil

from tests.docs.pages import blocks
from tests.harness.containers.bitnami import BitnamiTestCase
from tests.harness.stories import step
from tests.options import long

(
    _, _, INSTALL, RECOVER, GROW, CREATE_CA, STAGES, LAST_STAGE, OLD_NAMES,
    INSTALL_OLD,
) = blocks("from-bitnami", "sh")  # fmt: skip
VALUES, TLS_VALUES = blocks("from-bitnami", "yaml")
NO_STORE = re.sub(r"store: .*", "store: {url: none}", VALUES)
START, ROLL_OUT = INSTALL.splitlines()


class MoveTestCase(BitnamiTestCase):
    """The steps and checks that the moves share."""

    def assert_advises(self, values: str, *phrases: str) -> None:
        """With these values, the first pod says this. The release is then deleted."""
        self.type(f"{START} --set {values}")
        self.await_log(*phrases)
        self.uninstall()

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


def with_tls(values: str) -> str:
    """These values, with those for TLS in place of ``insecure``."""
    return re.sub(r"insecure: .*\n", TLS_VALUES, values)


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
        self.leave_old(with_tls(NO_STORE))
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
        self.leave_old(with_tls(VALUES))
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
        self.assertIn("\nrestored ", self.type(install + check))
        status = self.type("kubectl exec etcd-0 -- e2d status --full")
        self.assertIn("generation 2", status)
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
