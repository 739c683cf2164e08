"""The configurations that the documentation shows are ones that e2d takes."""

from __future__ import annotations

import re
from pathlib import Path
from textwrap import dedent

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import Configuration, HostFacts, load
from e2d.config.original_flags import FLAGS
from tests.docs.pages import blocks
from tests.harness.manual.installing import commands

ROOT = Path(__file__).parents[2]
RST = re.compile(r"^\.\. code-block:: yaml\n\n((?: {3}.*\n|\n)+)", re.MULTILINE)


def shown(pattern: re.Pattern[str], path: str) -> list[Configuration]:
    """The configurations that a page shows, loaded."""
    host = HostFacts(host_ip="10.0.2.15")
    return [
        load(dedent(text), source=path, host=host).configuration
        for text in pattern.findall((ROOT / path).read_text())
    ]


class DocumentedTests(SynchronousTestCase):
    """Whoever copies an example gets what the text says."""

    def assert_three(self, configuration: Configuration) -> None:
        """It is a cluster of three that find each other."""
        self.assertEqual(configuration.required_cluster_size, 3)
        self.assertEqual(
            [str(each) for each in configuration.discovery.initial_peers],
            ["10.0.2.15:7980", "10.0.2.16:7980", "10.0.2.17:7980"],
        )

    def test_backups_are_encrypted(self) -> None:
        """Each example of a node with a store makes that choice."""
        for page in ("backups", "continuous-backup", "copies"):
            for example in shown(RST, f"docs/guide/backups/{page}.rst"):
                self.assertTrue(example.snapshot.encryption, page)

    def test_readme(self) -> None:
        """The README's three nodes."""
        (command,) = re.findall(r"\$ e2d init .*", (ROOT / "README.md").read_text())
        # tests/system/commands/test_story.py runs it.
        self.assertEqual(command, blocks("getting-started", "console")[0].strip())

    def test_readme_compose(self) -> None:
        """The README has the commands that tests/system/containers runs."""
        typed = re.findall(r"\$ (docker .*)", (ROOT / "README.md").read_text())
        self.assertEqual(typed, commands("compose-up"))

    def test_every_flag_of_the_original(self) -> None:
        """The page about the original has each of its flags."""
        page = (ROOT / "docs/guide/migrating/from-the-original.rst").read_text()
        missing = [flag for flag in FLAGS if f"``--{flag}``" not in page]
        self.assertEqual([], missing)

    def test_forming_a_cluster(self) -> None:
        """The example of three nodes, and the one behind NAT."""
        (three,) = shown(RST, "docs/reference/packages.rst")
        shared, named, translated = shown(RST, "docs/reference/network/addresses.rst")
        self.assertEqual(str(shared.network), "10.9.0.0/24")
        self.assertRegex(named.peer.advertise.host, r"\.etcd\.shop\.svc$")
        self.assert_three(three)
        self.assertEqual(str(translated.gossip.advertise), "192.0.2.3:17980")

    def test_names_in_a_cloud(self) -> None:
        """The node advertises its DNS name."""
        text = blocks("cloud", "yaml")[1]
        loaded = load(text, source="cloud", host=HostFacts(host_ip="10.0.2.15"))
        advertised = loaded.configuration.peer.advertise
        self.assertEqual(str(advertised), "etcd1.example.com:2380")

    def test_takeover(self) -> None:
        """The file with which e2d takes kubeadm's etcd over."""
        text = blocks("from-kubeadm", "yaml")[0].replace("ADDRESS", "10.0.2.15")
        loaded = load(text, source="kubeadm", host=HostFacts(host_ip="10.0.2.15"))
        self.assert_three(loaded.configuration)
