"""How long e2d takes to start etcd. The sides take turns."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

from start import executed_at

from sides.nodes import PATIENCE, SIDES, in_bucket, init_cluster, plain_node, start
from tests.harness.nodes.daemon import Daemon

PARTS = {
    "start": lambda stack: init_cluster(stack, 1, in_bucket())[0],
    "start-plain": plain_node,
}


def restarts(part: str, rounds: int) -> Iterator[tuple[str, float]]:
    """Yield a side, and the seconds from the start of its process to that of etcd."""
    with ExitStack() as stack:
        nodes = {side: PARTS[part](stack) for side in SIDES}
        for side, node in nodes.items():
            _run_once(node, side)  # creates the cluster, and fills the page cache
        for side in rounds * SIDES:
            seconds = _run_once(nodes[side], side)
            print(f"{part}, {side}: {seconds:.2f} s", flush=True)
            yield side, seconds


def _run_once(node: Daemon, side: str) -> float:
    start(node, side)
    node.wait_ready(PATIENCE)
    seconds = executed_at(node.etcd_pid()) - executed_at(node.running.pid)
    node.stop()
    node.kill_etcd()
    return seconds
