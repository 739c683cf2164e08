"""Gives real nodes certificates, rotates them, and tries their peer ports."""

from __future__ import annotations

import shutil
import ssl
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.nodes.daemon import E2D
from tests.harness.watching import until


def certs(node: Node, *words: str) -> None:
    """Run ``e2d certs`` on a node's own directory ``pki``."""
    done = node.run(*E2D, "certs", *words, "--cert-dir", str(node.root / "pki"))
    assert done.code == 0, done


def give_ca(nodes: list[Node], *options: str) -> None:
    """Make a CA, and put it on each node in the place of all its files."""
    for node in nodes:
        pki = node.root / "pki"
        shutil.rmtree(pki, ignore_errors=True)
        if node is nodes[0]:
            certs(node, "init", *options)
        else:
            shutil.copytree(nodes[0].root / "pki", pki)
        node.configure(
            caCert=f"{pki}/ca.crt", caKey=f"{pki}/ca.key", gossip={"profile": "local"}
        )
        node.options = (
            f"--cacert={pki}/ca.crt",
            f"--cert={pki}/client.crt",
            f"--key={pki}/client.key",
        )


def start(cluster: Cluster) -> None:
    """Start all nodes, and wait until they serve."""
    for node in cluster.nodes.values():
        node.start()
    cluster.await_voters(*cluster.nodes)


def verify(node: Node) -> None:
    """OpenSSL accepts each file for its purposes."""
    for purpose, kind in (("sslserver", "server"), ("sslclient", "client")):
        done = node.run(
            *("openssl", "verify", "-x509_strict", "-CAfile", "pki/ca.crt"),
            *("-purpose", purpose, f"pki/{kind}.crt", "pki/peer.crt"),
        )
        assert done.code == 0, done


def run(node: Node, *words: object) -> str:
    """Run a command of ``e2d certs`` that has to succeed."""
    done = node.run(*E2D, "certs", *map(str, words), seconds=2 * FORMING)
    assert done.code == 0, done
    return done.out


def rotate(node: Node, *words: str) -> str:
    """Take a step to its end."""
    return run(node, "rotate", *words, "--yes", "-c", node.config)


def give_next(nodes: Sequence[Node]) -> str:
    """Put a new CA on each node, and return its certificate."""
    until(
        "there is room", lambda: not any((n.root / "pki/next").exists() for n in nodes)
    )
    made = nodes[0].root / "pki/next"
    run(nodes[0], "init", "--cert-dir", made)
    for node in nodes[1:]:
        shutil.copytree(made, node.root / "pki/next")
    return (made / "ca.crt").read_text()


def await_warning(node: Node, text: str) -> None:
    """Wait until the status warns of something."""
    until(text, lambda: text in str((node.view() or {}).get("warnings")), FORMING, POLL)


def join(cluster: Cluster, name: str, files: Path) -> Node:
    """Start a new node with a copy of a member's CAs."""
    node = cluster.add(name)
    give_ca([node])
    leaves = shutil.ignore_patterns("peer.*", "server.*", "client.*", "*.json")
    shutil.copytree(files, node.root / "pki", ignore=leaves, dirs_exist_ok=True)
    node.start()
    return node


def admits(node: Node, kind: str) -> bool:
    """Whether the node's peer port answers one of the node's own certificates."""
    pki = node.root / "pki"
    tls = ssl.create_default_context(cafile=pki / "ca.crt")
    tls.load_cert_chain(pki / f"{kind}.crt", pki / f"{kind}.key")
    port = HTTPSConnection("127.0.0.1", node.places.peer, context=tls, timeout=FORMING)
    with closing(port):
        try:
            port.request("GET", "/members")
            return port.getresponse().status == 200
        except (ssl.SSLError, ConnectionError):
            return False


def assert_restricted(*nodes: Node) -> None:
    """Their peer ports take only peers, and they do not warn of them."""
    for node in nodes:
        until("a peer is admitted", lambda n=node: admits(n, "peer"))  # type: ignore[misc]
        assert not admits(node, "client"), node.name
        warnings = until("a status", node.view)["warnings"]
        assert not [line for line in warnings if "peer port" in line], warnings
        assert "peer-cert" not in str(warnings), warnings
