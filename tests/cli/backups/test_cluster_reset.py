"""The steps for k3s and RKE2."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups.cluster_reset import reset_steps
from e2d.cli.init.distributions import distribution_of


def text_for(root):
    """The steps for the server whose CA is below that directory."""
    distribution = distribution_of(f"{root}/server/tls/etcd/server-ca.crt")
    return "\n".join(reset_steps(distribution, "/new dir/snapshot.db", "ab"))


class ResetStepsTests(SynchronousTestCase):
    """`reset_steps`."""

    def test_order(self) -> None:
        """Each precaution stands before the step that it guards."""
        self.assertRegex(
            text_for("/var/lib/rancher/k3s"),
            "(?s)volumes.*Jobs.*k3s/server/token.*twice.*k3s-killall.sh"
            ".*k3s server --cluster-reset.*start k3s.*empty cluster.*mv -T.*k3s-agent",
        )

    def test_rke2(self) -> None:
        """Only its own programs and units are named."""
        text = text_for("/var/lib/rancher/rke2")
        self.assertRegex(text, "(?s)rke2-killall.sh.*rke2 server.*start rke2-server")
        self.assertNotRegex(text, "k3s|/etc/kubernetes|--data-dir")

    def test_other_directory(self) -> None:
        """The commands name it, quoted."""
        text = text_for("/my rke2")
        self.assertIn("RKE2_DATA_DIR='/my rke2' rke2-killall.sh", text)
        self.assertIn("--data-dir '/my rke2'", text)
        self.assertIn("mv -T '/my rke2/server/db' ", text)
        self.assertNotIn("/var/lib", text)
