"""Real commands and daemons, with the input and the machines that operators have."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterator
from typing import Any

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase, Outcome
from tests.harness.nodes.releases import PREVIOUS, install

_MAIN = "from e2d.cli import main; main()"
_PACKAGED = (
    "import e2d.cli.daemon.files as c, e2d.advice.target as a;"
    " c.ETC = 'etc'; a.PACKAGED_SOCKET = 'none.sock';"
    # As for root, who does not see the links to the sockets of the user e2d.
    " import os; os.environ['XDG_RUNTIME_DIR'] += '/etc';"
)


def _without_file(node: Daemon, *words: str) -> Outcome:
    """Run a command without ``-c``, where the node's file is the packaged one."""
    (node.root / "etc/e2d").mkdir(parents=True, exist_ok=True)
    shutil.copy(node.config, node.root / "etc/e2d/e2d.yaml")
    return node.run(sys.executable, "-c", _PACKAGED + _MAIN, *words)


def _fields(document: dict[str, Any], above: str = "") -> Iterator[tuple[str, str]]:
    for name, value in document.items():
        if isinstance(value, dict):
            yield from _fields(value, f"{above}{name}.")
        else:
            yield above + name, type(value).__name__


@on_newest_line
class InputTests(DaemonTestCase):
    """A single node."""

    def output(self, outcome: Outcome) -> str:
        """What a command printed, which must have succeeded."""
        self.assertEqual(outcome.code, 0, outcome.err)
        return outcome.out

    def test_packaged_keys(self, etcd: EtcdLine) -> None:
        """The service's keys open a copied snapshot; a foreign one needs an option."""
        node = self.daemon(etcd)
        store, key = node.root / "store", node.root / "key"
        store.mkdir()
        key.write_text("ab" * 32)
        sealed = {"encryption": True, "keyFiles": [str(key)]}
        node.configure(snapshot={"file": f"file://{store}/", **sealed})
        node.serve()
        self.output(_without_file(node, "snapshot", "save"))
        node.stop()
        copy = str(max(store.rglob("*.snap*")))
        verified = self.output(_without_file(node, "snapshot", "verify", copy))
        self.assertNotIn("not signed", verified)
        key.write_text("cd" * 32)
        self.assertIn("--unsigned", _without_file(node, "snapshot", "show", copy).err)
        self.output(_without_file(node, "snapshot", "show", copy, "--unsigned"))
        self.assertIn("sign", _without_file(node, "snapshot", "show").err)

    def test_packaged_socket(self, etcd: EtcdLine) -> None:
        """The daemon is found at the ``api.socket`` of the service's file."""
        node = self.daemon(etcd)
        node.configure(api={**node.keys["api"], "socket": str(node.root / "my.sock")})
        node.serve()
        self.assertIn("no pause", self.output(_without_file(node, "resume")))

    def test_big_endian(self, etcd: EtcdLine) -> None:
        """The daemon warns as it starts, and runs etcd as before."""
        node = self.daemon(etcd)
        pretend = "import e2d.tap.settings as c; c.byteorder = 'big';"
        node.start(program=(sys.executable, "-c", pretend + _MAIN, "run"))
        node.wait_ready()
        self.assertIn("big-endian machines are not supported", node.log())

    def test_released_fields(self, etcd: EtcdLine) -> None:
        """``config show --json`` has each field of the last release, with its type."""
        node = self.daemon(
            etcd,
            requiredClusterSize=3,
            gossipAddr="127.0.0.1:7980",
            discovery={"initialPeers": ["127.0.0.1:7981"]},
            caCert="ca.crt",
            caKey="ca.key",
            snapshot={"file": "file:///backups/"},
        )

        def shown(release: str | None) -> set[tuple[str, str]]:
            install(node, release)
            text = self.output(node.e2d("config", "show", "--json"))
            return set(_fields(json.loads(text)))

        for version in ("v1alpha1", "v1beta1"):
            node.configure(apiVersion=f"e2d.crit.sh/{version}")
            self.assertEqual(shown(PREVIOUS) - shown(None), set())
