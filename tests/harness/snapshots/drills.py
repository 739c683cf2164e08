"""Configures drills, and waits for them."""

from __future__ import annotations

from typing import Any

from tests.harness.nodes.daemon import Daemon
from tests.options import scaled

ONCE = {"delay": "1s"}


def passed(node: Daemon, count: int = 1) -> dict[str, Any]:
    """Wait until so many drills have passed since the start; none may fail."""

    def enough(status: dict[str, Any]) -> bool:
        drill = status["snapshots"]["drill"]
        assert drill["problem"] is None, drill
        return drill["passed"] >= count

    return node.wait_status("a drill has passed", enough, scaled(180))["snapshots"][
        "drill"
    ]
