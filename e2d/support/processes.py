"""Waits for a program without Twisted, which light commands do not load."""

from __future__ import annotations

import subprocess
from math import inf

FLUSH_SECONDS = 1.0
"""After a program's exit, for a filter such as tee(1) to pass on its last output."""


class BlockingProcess(subprocess.Popen[bytes]):
    """Does not wait for a child of the process that keeps its pipes open."""

    def communicate(
        self, _input: object = None, timeout: float | None = None
    ) -> tuple[bytes, bytes]:
        """Read what it prints until it has exited, or kill it after the timeout."""
        left = timeout or inf
        with self:
            while left > 0:
                exited = self.poll() is not None
                try:
                    return super().communicate(timeout=min(left, FLUSH_SECONDS))
                except subprocess.TimeoutExpired as so_far:
                    if exited:
                        return so_far.stdout or b"", so_far.stderr or b""
                left -= FLUSH_SECONDS
            self.kill()
        raise subprocess.TimeoutExpired(self.args, timeout or inf)
