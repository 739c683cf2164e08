"""
The steps that ``e2d scale`` prints for a single node that does not gossip.

They end without another ``e2d scale``: a changed ``requiredClusterSize`` grows the
cluster, whichever size is on record.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from textwrap import wrap
from urllib.parse import urlsplit

from e2d.advice import quoted
from e2d.advice.target import PACKAGED_FILE, PACKAGED_SOCKET
from e2d.cli.terminal import Failed
from e2d.cli.text import WIDTH
from e2d.config.endpoints import GOSSIP_PORT, is_loopback
from e2d.etcd.process.versions import NotEtcd, parse_version, version_refusal
from e2d.model import Address
from e2d.status.document import Status


def growing_steps(status: Status, size: int) -> Iterator[str]:
    """
    The lines that say how this node becomes a cluster of ``size`` members.

    :raises Failed: the node has no configuration file to change.
    """
    file = status.node.config
    if not os.path.isabs(file):
        raise Failed(
            "nothing was changed: other nodes cannot find this one, and it has no"
            " configuration file. Put its settings into a file, with `dataDir:"
            f" {status.node.data_dir}`, start e2d with `-c FILE`, and run this"
            " command again"
        )
    is_service = status.node.socket == PACKAGED_SOCKET
    run = quoted("e2d", "run", "-c", file)
    option = () if is_service and file == PACKAGED_FILE else ("-c", file)
    yield from _text(
        "Nothing was changed: this configuration is for a single node, which other"
        " nodes cannot find. A machine with a copy of it would not join,"
        f" and could create a separate cluster. To grow to {size} members:"
    )
    yield ""
    yield from _preparations(status, size)
    yield from _edit(status, size)
    yield from _text(
        "2. Check the file, and restart e2d. This interrupts clients for some seconds."
    )
    yield _typed(quoted("e2d", "config", "check", *option))
    if is_service:
        yield _typed("systemctl restart e2d")
    else:
        yield _typed(f"kill {status.node.pid}")
        yield "   When it has ended, start it as before, in the same directory:"
        yield _typed(run)
    copied = "/etc/e2d.conf if it exists, " if is_service else ""
    yield from _text(
        f"3. When etcd serves again, copy {copied}the changed file and the keys that it"
        " names to the same paths on each new machine. Its data directory must be"
        f" empty, so never copy {status.node.data_dir}. Run there:"
    )
    yield _typed("systemctl enable --now --no-block e2d" if is_service else run)
    yield f"4. They join by themselves. Wait until this shows {size} of {size} voters:"
    yield _typed(quoted("e2d", "status", *option))


def _preparations(status: Status, size: int) -> Iterator[str]:
    """What a cluster needs, and a single node does not."""
    with suppress(NotEtcd):  # the version is not known yet
        version = parse_version(f"etcd Version: {status.etcd.version}".encode())
        if refusal := version_refusal(version, cluster_size=size, allowed=()):
            yield from _text(f"Before step 1: {refusal.message}; {refusal.remedy}.")
            yield ""
    urls = map(urlsplit, (status.etcd.peer_url, status.etcd.client_url))
    if any(url.scheme == "http" and is_loopback(url.hostname or "") for url in urls):
        yield from _text(
            "These steps move etcd from loopback to a network. Without TLS,"
            " anybody there can then reach its data. Unless you trust that network,"
            " set up TLS before you go on (see `e2d explain E2D-W53`)."
        )
        yield ""
    backups = status.snapshots
    if backups is not None and urlsplit(backups.store).scheme in {"", "file"}:
        yield from _text(f"All machines must share the store {backups.store}")
        yield ""


def _edit(status: Status, size: int) -> Iterator[str]:
    """The first step: the changes to the configuration file."""
    own, client = (
        urlsplit(url).hostname or ""
        for url in (status.etcd.peer_url, status.etcd.client_url)
    )
    is_local = is_loopback(own) or is_loopback(client)
    hosts = [f"<address {number}>" for number in range(1, size + 1)]
    if not is_local:
        hosts[0] = own
    peers = ", ".join(f'"{Address(host, GOSSIP_PORT)}"' for host in hosts)
    yield from _text(
        f"1. Set these keys in {status.node.config}, and in every copy of it, such as"
        " keep/node/e2d.yaml. Fill in the addresses of all machines, which"
        f" must reach each other at etcd's ports and at {GOSSIP_PORT}, TCP and UDP."
    )
    yield _typed(f"requiredClusterSize: {size}")
    yield _typed(f"discovery: {{initialPeers: [{peers}]}}")
    if is_local:
        yield _typed("network: <their subnet>")
        yield from _text(
            "   etcd must leave loopback: if the file has clientAddr or peerAddr, keep"
            ' only the port, as in ":2379".'
        )


def _text(text: str) -> list[str]:
    """Wrap a paragraph. The lines of a step are indented."""
    return wrap(
        text,
        WIDTH,
        subsequent_indent="" if text[0].isalpha() else "   ",
        break_long_words=False,
        break_on_hyphens=False,
    )


def _typed(line: str) -> str:
    return " " * 5 + line
