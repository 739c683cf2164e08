"""The first cluster of the manual gets users."""

from __future__ import annotations

import re

from e2d.cli.init.instructions import client_step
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
        """The page works with ``--passwords``, and so does the printed command."""
        certificate = "--cert keep/client/client.crt --key keep/client/client.key"
        self.reader.blanks["e2d init"] = "e2d init --passwords"
        self.reader.blanks[certificate] = "--user root:$(cat keep/node/pki/password)"
        self.start_cluster()
        _, connect = client_step(["10.77.0.16"], passwords=True)
        self.assertEqual(self.sh(f"cd keep/client; {connect}").count("started"), 3)
        self.assertIn("user name is empty", self.laptop(f"{CLIENT} get a").stdout)
        self.wait("e2d snapshot verify -c keep/node/e2d.yaml --drill")
        self.stop_first_node()
