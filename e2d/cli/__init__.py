"""
The command line.

`e2d.cli.program` lists the commands and the modules that define them. The other modules
talk to the daemon (`e2d.cli.daemon`) or render what it answers.
"""

from __future__ import annotations

import atexit
import gc

__all__ = ["main"]


def main() -> None:
    """Run ``e2d``, and exit with the code of its command."""
    # Collecting garbage would take a tenth of the start, and find nothing, since loaded
    # modules stay. ``run``, `run_with_reactor` and ``status --watch`` enable it.
    gc.disable()
    # At its exit Python would search all modules for garbage, for a tenth of a second.
    atexit.register(gc.freeze)
    from e2d.cli.standard_streams import replace_standard_streams

    replace_standard_streams()
    from e2d.cli.program import program

    program(prog_name="e2d")
