"""What tests of reboots share."""

import os
import uuid

from tests.harness.nodes.conditions import WaitTestCase
from tests.harness.packaging.bundle import unavailable

RESERVE = ("wait", "--for", "safe-to-stop", "--reserve")


def boot(node):
    """Start a node in a mount namespace in which it reads a new boot ID."""
    boot_id = node.root / "boot_id"
    boot_id.write_text(f"{uuid.uuid4()}\n")
    user = ("--map-root-user",) if os.geteuid() else ()
    mount = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
    wrapper = ("unshare", "--mount", *user, "sh", "-c", mount, str(boot_id))
    if node.run(*wrapper, "true").code:
        raise unavailable("this user cannot make a mount namespace")
    node.start(wrapper=wrapper)


class RebootCase(WaitTestCase):
    """Nodes that ask for the turn to reboot."""

    def ask(self, node):
        """Start the command beside the test."""
        return self.spawn(node, *node.program, *RESERVE, "-c", str(node.config))
