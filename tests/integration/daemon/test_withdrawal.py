"""Follows docs/guide/security/withdrawing-a-certificate.rst on each line of etcd."""

from __future__ import annotations

from collections.abc import Iterator

import yaml

from tests.docs.pages import blocks
from tests.harness.etcd.lines import lines
from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.certificates import admits, await_warning, certs, give_ca
from tests.harness.nodes.cluster_node import Node
from tests.harness.snapshots.restores import RestoreTestCase, command
from tests.options import long

PAGE = "withdrawing-a-certificate"


def reads(node: Node, client: str) -> bool:
    """Whether the certificate in a directory can read a key."""
    stem = node.root / client / "client"
    files = (f"--cert={stem}.crt", f"--key={stem}.key")
    return node.etcdctl(*files, "get", "key").code == 0


@long
class WithdrawalTests(RestoreTestCase):
    """``shop`` and ``other`` are certificates of one user."""

    def nodes(self) -> Iterator[Node]:
        """A node that serves, for each line."""
        for line in lines():
            # With a snapshot each second, one would often end as etcd restarts.
            keys = {"snapshot": {"file": self.directory()["file"]}, "discovery": None}
            node = self.backed_up(line, requiredClusterSize=1, **keys).add("n1")
            give_ca([node])
            for name in ("shop", "other"):
                certs(node, "generate", "client", "--client-cn=shop", "--out-dir", name)
            node.serve()
            yield node
            node.crash()

    def test_delete_user(self) -> None:
        """The user loses the keys, and e2d does not."""
        for node in self.nodes():
            node.ctl("role", "add", "root")
            for user in ("root", "etcd-client", "shop"):
                node.ctl("user", "add", f"{user}:password")
                node.ctl("user", "grant-role", user, "root")
            node.ctl("auth", "enable")
            self.assertTrue(reads(node, "shop"))
            Reader(self, PAGE).type_only([1], shell_of(node))
            self.assertEqual([reads(node, "shop"), reads(node, "pki")], [False, True])

    def test_revoke(self) -> None:
        """One certificate is refused on both ports, and a second without a restart."""
        for node in self.nodes():
            reader = Reader(self, PAGE)
            reader.type_only([2], shell_of(node))
            text = blocks(PAGE, "yaml")[0].replace("/var/lib/e2d", str(node.root))
            added = yaml.safe_load(text)["etcd"]
            added["extraArgs"]["peer-cert-allowed-cn"] = ""
            node.configure(etcd={**node.keys["etcd"], **added})
            reader.type_only([3], shell_of(node))
            self.assertEqual([reads(node, "shop"), reads(node, "other")], [False, True])
            self.assertFalse(admits(node, "../shop/client"))
            self.assertTrue(admits(node, "../other/client"))
            await_warning(node, "etcd.extraArgs has an empty peer-cert-allowed-cn")
            reader.blanks["shop/"] = "other/"
            reader.type_only([2], shell_of(node))
            self.assertEqual([reads(node, "shop"), reads(node, "other")], [False] * 2)
            command(node, "snapshot", "save")
            command(node, "snapshot", "verify", "--drill")
