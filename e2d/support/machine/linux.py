"""Checks that the system is Linux. On Windows, importing the daemon would raise."""

import sys


def require_linux() -> None:
    """Exit with code 1 and one line, unless this is Linux."""
    if sys.platform != "linux":
        sys.exit(
            "e2d: the daemon runs only on Linux: use a container or a virtual machine"
        )
