"""What tests share that choose among the states in a store."""

import re
import shlex
import shutil
from pathlib import Path

from tests.harness.etcd.histories import rows
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import PASSWORD
from tests.harness.snapshots.undoing import UndoCase
from tests.harness.watching import until


def advised(text, words):
    """The arguments of the command that a refusal gives for a choice."""
    return shlex.split(re.search(f"for {words}[^;]*, run `e2d ([^`\n]*)`", text)[1])


class ChoiceCase(UndoCase):
    """What the tests do to a node."""

    def with_users(self, node, *changes):
        """Run these commands of etcdctl, and wait until a snapshot has them."""
        for words in changes:
            node.ctl(*words.split(" ", 2))
            if words == "auth enable":
                node.options = (*node.options, f"--user=root:{PASSWORD}")
        live = self.live_auth(node)
        until(
            "a snapshot has them", lambda: self.newest_auth(node) == live, FORMING, 0.5
        )

    def newest_auth(self, node):
        """The bucket ``auth`` of the newest state; None while that is refused."""
        path = str(Path(self.mktemp()).absolute())
        done = node.e2d("snapshot", "fetch", "--output", path)
        return None if done.code else rows(path, b"auth")

    def live_auth(self, node):
        """The same of etcd."""
        path = str(Path(self.mktemp()).absolute())
        node.ctl("snapshot", "save", path)
        return rows(path, b"auth")

    def await_generation(self, node, number):
        """Wait until the change log of this generation has a new write."""

        def has_begun():
            spans = self.listing(node).get("changes", [])
            return any(each["generation"] == number for each in spans)

        until(f"generation {number} has a log", has_begun, FORMING, 0.5)

    def image(self):
        """Stop the node, copy its disk, and start it again."""
        self.node.stop()
        self.gateway.close()
        copy = Path(self.mktemp()).absolute()
        shutil.copytree(self.node.data, copy, ignore=shutil.ignore_patterns("*.sock"))
        self.node.serve()
        return copy
