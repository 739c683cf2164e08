"""Tells a node's warnings from those about the machine that runs the tests."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

_FULL_MACHINE = re.compile(r"E2D-W75: .*out of (disk space|inodes|memory|processes)")


def own_warnings(status: Mapping[str, Any]) -> list[str]:
    """The warnings of a status that do not depend on how full this machine is."""
    return [text for text in status["warnings"] if not _FULL_MACHINE.search(text)]
