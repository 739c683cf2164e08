"""Nodes that start on a copy of another node's disk."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.harness.children import freeze, thaw
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.watching import until


@contextmanager
def _frozen_etcd(node: Node) -> Iterator[None]:
    pid = node.etcd_pid()
    freeze(pid)
    try:
        yield
    finally:
        thaw(pid)


@contextmanager
def store_away(node: Node) -> Iterator[None]:
    """Make a node's directory store fail, so that the node starts on any data."""
    store = Path(node.keys["snapshot"]["file"].removeprefix("file://"))
    away = store.rename(store.with_name("away"))
    store.symlink_to(store)
    try:
        yield
    finally:
        store.unlink()
        away.rename(store)


def copy_of(cluster: Cluster, original: Node) -> Node:
    """A node at other addresses, with the original's name and a copy of its disk."""
    copy = cluster.add("copy", overrideName=original.name)
    left_out = shutil.ignore_patterns("*.sock", "*.tmp")
    with _frozen_etcd(original):
        shutil.copytree(original.data, copy.data, ignore=left_out, dirs_exist_ok=True)
    return copy


def start_unanswered(copy: Node, original: Node) -> None:
    """Start a copy that gets no answer from its original, as in another network."""
    with _frozen_etcd(original):
        copy.start()
        until("the copy has started etcd", copy.etcds)


def serve_unanswered(copy: Node, original: Node) -> None:
    """Let such a copy serve before the store can tell it that its data is old."""
    with store_away(copy):
        start_unanswered(copy, original)
        copy.wait_ready()
