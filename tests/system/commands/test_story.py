"""A new user follows "Getting started by hand", and then loses all machines."""

from __future__ import annotations

from tests.harness.stories import step
from tests.system.commands.getting_started import CLIENT, PROXY, GettingStartedCase


class StoryTests(GettingStartedCase):
    """Three machines, and the operator's own."""

    def test_story(self) -> None:
        """The cluster is closed to strangers, has no warning, and can be restored."""
        self.cluster_starts_without_warnings()
        self.clients_use_no_proxy()
        self.strangers_are_refused()
        self.escrow_key_opens_the_backups()
        self.two_nodes_go_on()
        self.empty_machines_restore()

    @step
    def cluster_starts_without_warnings(self) -> None:
        """The page's commands give a cluster that serves, and backs its writes up."""
        self.start_cluster()
        self.assert_no_warning()

    @step
    def clients_use_no_proxy(self) -> None:
        """Clients connect directly, but a program under a lock keeps its proxy."""
        shell = self.shells[0]
        self.sh("e2d etcdctl endpoint health --cluster", shell)
        self.sh("e2d etcdctl snapshot save saved.db && rm saved.db", shell)
        lock = "no_proxy=own e2d etcdctl lock a printenv https_proxy NO_PROXY"
        self.assertIn(f"{PROXY}\nown,10.77.0.", self.sh(lock, shell))
        said = self.sh(f"{lock} --endpoints https://10.77.0.17:2379", shell)
        self.assertIn("own,10.77.0.17:2379\n", said)
        self.assertIn(".17:", self.sh("e2d endpoints -c node/e2d.yaml", shell))

    @step
    def strangers_are_refused(self) -> None:
        """A client without a certificate cannot read."""
        self.assertNotEqual(self.laptop(f"{CLIENT} get greeting").returncode, 0)

    @step
    def escrow_key_opens_the_backups(self) -> None:
        """The key in keep/ decrypts the newest snapshot."""
        self.sh("cd keep; e2d snapshot verify -c node/e2d.yaml --key escrow.key")

    @step
    def two_nodes_go_on(self) -> None:
        """The first node stops, and the other two still serve."""
        self.stop_first_node()

    @step
    def empty_machines_restore(self) -> None:
        """After the loss of all disks, keep/ and the store bring the keys back."""
        self.lose_all_and_restore()
