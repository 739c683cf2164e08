"""A snapshot is handed on, and a replaced generation is removed."""

import json
import re
import shlex
from pathlib import Path

from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.restores import age_heartbeats, command, lose
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long
from tests.system.restores.choices import ChoiceCase


class GenerationTests(ChoiceCase):
    """One node has encrypted backups, and is restored to an earlier revision."""

    def snapshot(self, *words, code=0):
        """Run one of the commands."""
        return command(self.node, "snapshot", *words, code=code)

    def put(self, value):
        """Write the key ``colour``, and wait until the store has it."""
        revision = self.gateway.put("colour", value)
        self.stored(revision, self.node)
        return revision

    def assert_colour(self, value):
        """The node serves with this value."""
        self.node.wait_ready()
        self.gateway.close()
        self.assertEqual(self.node.all("colour"), {"colour": value})

    def roll_back(self):
        """Keep a snapshot with red, write green and blue, and go back to green."""
        self.put("red")
        self.snapshot("save", "--name=audit")
        green = self.put("green")
        self.put("blue")
        self.snapshot("save")
        self.snapshot("prune", "--generation=1", "--yes", code=1)
        self.snapshot("restore", f"--revision={green}", "--yes")
        self.assert_colour("green")
        self.await_generation(self.node, 2)
        return green

    def advised_prune(self):
        """The arguments of the command with which the status offers to free space."""
        text = " ".join(command(self.node, "status", "--full").out.split())
        found = re.search("generation 1 takes .*? `e2d (snapshot prune .*?)`", text)
        return found and shlex.split(found[1])

    def remove_first(self, green):
        """Remove generation 1 as the status says. Only its kept snapshot stays."""
        node = self.node
        words = until("the status has the size", self.advised_prune, FORMING, 1.0)
        done = node.run(*node.program, *words, "--yes", seconds=FORMING)
        self.assertEqual(done.code, 0, done)
        self.assertRegex(done.err, f"revision {green}, and LACKS")
        listed = self.listing(node)
        old = [each for each in listed["snapshots"] if each["generation"] == 1]
        self.assertEqual(len(old), 1)
        self.assertEqual({each["generation"] for each in listed["changes"]}, {2})
        self.snapshot("verify", "audit")
        self.snapshot("verify", f"--revision={green}", code=1)
        self.assertNotIn("--generation", self.snapshot("list").out)
        gaps = re.findall(
            r"No history is available for revisions (\d+) to (\d+)",
            self.keys("history", "colour").out,
        )
        self.assertTrue(any(int(first) <= green < int(last) for first, last in gaps))

    def lose_all(self, directory=None):
        """An empty node restores the newest state by itself."""
        self.put("white")
        lose(self.node)
        if directory:
            age_heartbeats(directory)
        self.node.start()
        self.assert_colour("white")

    def test_story(self) -> None:
        """The store restores the newest state, and the archive the kept snapshot."""
        keys = self.sealed()
        self.begin(newest(), snapshot=keys)
        node = self.node
        green = self.roll_back()
        archive = Path(self.mktemp()).absolute()
        archive.mkdir()
        copied = self.snapshot("copy", "audit", f"--to=file://{archive}/", "--json")
        self.assertTrue(json.loads(copied.out)["encrypted"])
        self.snapshot("copy", "audit", f"--to=file://{self.store}/", code=1)
        node.stop()  # its disks are measured at the start, and then each minute
        node.serve()
        self.remove_first(green)
        self.assertIn("e2d/aside", command(node, "status", "--full").out)
        self.lose_all(self.store)
        self.assertIn("white", self.keys("history", "colour", "--values").out)
        released = self.snapshot("keep", "audit", "--for=0", "--yes")
        self.assertIn("prune --generation 1", released.out)

        lose(node)
        node.configure(snapshot=node.keys["snapshot"] | {"file": f"file://{archive}/"})
        self.store.rename(self.mktemp())
        self.fetch(node, "audit")
        self.snapshot("restore", "audit", "--yes")
        node.start()
        self.assert_colour("red")

    @long
    def test_bucket_and_last_release(self) -> None:
        """On S3, the last release restores the store that is left, and goes on."""
        bucket = self.bucket() | {"interval": "1h", "continuous": {"enabled": True}}
        self.cluster_ = self.backed_up(
            requiredClusterSize=1, discovery=None, snapshot=bucket
        )
        self.cluster_.variables = CREDENTIALS
        (self.node,) = self.cluster_.found(1)
        self.gateway = Gateway(self.node.client)
        self.addCleanup(self.gateway.close)
        self.remove_first(self.roll_back())
        install(self.node, PREVIOUS)
        self.lose_all()
        self.await_generation(self.node, 3)
        self.assertNotIn("WARNING", self.snapshot("verify").err)
