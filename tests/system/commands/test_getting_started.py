"""The first cluster of the manual gets users."""

from __future__ import annotations

import re

from tests.harness.manual.pages import Reader
from tests.options import long
from tests.system.commands.getting_started import CLIENT, GettingStartedCase


class GettingStartedTests(GettingStartedCase):
    """What a new user does after that page."""

    @long
    def test_with_users(self) -> None:
        """
        ``docs/guide/security/security.rst`` shuts other clients out, also after a
        restore.
        """
        self.start_cluster()
        reader = Reader(self, "security")
        reader.blanks["snapshot save"] = "snapshot save -c node/e2d.yaml"
        reader.type_next(self.shells[0])
        self.assert_no_warning()
        readme = (self.root / "9/keep/README").read_text()
        for line in re.findall(r"(?m)^ +(e2d .*)", readme):
            # The README says to check a certificate in its own directory.
            directory = "keep/client" if "--cert-dir ." in line else "keep"
            self.sh(f"cd {directory}; {line}")
        self.stop_first_node()
        self.lose_all_and_restore()
        shop = f"{CLIENT} --cert ../shop/client.crt --key ../shop/client.key"
        self.assertIn("permission denied", self.laptop(f"{shop} get last").stdout)

    @long
    def test_with_passwords(self) -> None:
        """The client's command that ``e2d init --passwords`` prints works."""
        peers = "10.77.0.15,10.77.0.16,10.77.0.17"
        said = self.sh(
            f"e2d init --passwords --peers {peers} --store {self.root}/store"
        )
        self.install("9/node")
        for shell in self.shells:
            self.sh(
                "nohup e2d run -c node/e2d.yaml >>e2d.log 2>&1 & echo $! >e2d.pid",
                shell,
            )
        (connect,) = re.findall(r"(?m)^ +(NO_PROXY.*)", said)
        self.wait(f"cd keep/client; {connect} | grep -c started | grep -x 3")
        self.wait(f"{CLIENT} get a 2>&1 | grep 'user name is empty'")
        self.wait("e2d snapshot verify -c keep/node/e2d.yaml --drill")
