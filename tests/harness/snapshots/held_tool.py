"""Holds a restore at the point where it runs ``etcdutl``."""

from __future__ import annotations

from pathlib import Path

from tests.harness.nodes.cluster_node import Node

HELD_TOOL = """#!/bin/sh
case "$*" in *restoring*)
    while [ -e {hold} ]; do touch {hold}.reached; sleep 0.1; done ;;
esac
exec {tool} "$@"
"""


def hold_tool(node: Node) -> Path:
    """From the next start on, ``etcdutl`` waits while the returned file exists."""
    tools, hold = node.root / "tools", node.root / "hold"
    tools.mkdir()
    hold.touch()
    (tools / "etcd").symlink_to(node.etcd.binary("etcd"))
    tool = tools / "etcdutl"
    tool.write_text(HELD_TOOL.format(hold=hold, tool=node.etcd.binary("etcdutl")))
    tool.chmod(0o755)
    node.configure(etcd={"binary": str(tools / "etcd")})
    return hold
