"""A writer that turns to the next endpoint, as gRPC clients do."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Sequence

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.nodes.cluster_node import Node


def answers(gateway: Gateway) -> bool:
    """Whether an endpoint is up: gRPC clients send nothing to one that is not."""
    try:
        gateway.call("/v3/maintenance/status")
    except GatewayError:
        return False
    return True


def write(nodes: Sequence[Node], first: int, stop: threading.Event) -> dict[str, str]:
    """Write until told to stop, with one retry at the next endpoint that is up."""
    gateways = deque(Gateway(node.client) for node in nodes)
    gateways.rotate(first)
    written: dict[str, str] = {}
    try:
        while not stop.wait(0.03):
            key = f"scene/{first}/{len(written)}"
            try:
                gateways[0].put(key, "value")
            except GatewayError:
                for each in gateways:  # idle ones may be older than a restart
                    each.close()
                gateways.rotate()
                if not answers(gateways[0]):
                    gateways.rotate()
                gateways[0].put(key, "value")
            written[key] = "value"
    finally:
        for each in gateways:
            each.close()
    return written
