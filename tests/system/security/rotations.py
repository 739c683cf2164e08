"""What a rotation of the CA does to the files of nodes, and to a client."""

from __future__ import annotations

import ssl
from collections.abc import Sequence

from tests.harness.clients.load import Gateway
from tests.harness.nodes.cluster_node import Node


def trusted(nodes: Sequence[Node]) -> set[str]:
    """The contents of the CA files."""
    return {(node.root / "pki/ca.crt").read_text() for node in nodes}


class StaleClient(Gateway):
    """Reads its CA file only at its start, and its certificate whenever it is new."""

    def __init__(self, node: Node) -> None:
        self._pki = node.root / "pki"
        self._tls = ssl.create_default_context(cafile=self._pki / "ca.crt")
        self.take_certificate()
        super().__init__(node.client, tls=self._tls)

    def take_certificate(self) -> None:
        """Use the node's for later connections."""
        self._tls.load_cert_chain(self._pki / "client.crt", self._pki / "client.key")
