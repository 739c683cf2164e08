"""
Makes the fixture of the scenes again.

Run ``python -m tests.harness.kubernetes.scenes.record``.
"""

import re
import socket
import unittest

from tests.harness.kubernetes.scenes.case import BusyClusterCase
from tests.harness.kubernetes.scenes.mistakes import SCENES
from tests.harness.kubernetes.scenes.recording import Recording

_PAUSE = 35
"""Seconds between two mistakes."""


def _anonymous(row):
    """The row without the host's name. Protobuf needs the length to stay."""
    if not re.search(rb"/(events|leases)/", row.key):
        return row
    host = socket.gethostname().encode()
    pattern = rb"(scheduler-|kubernetes.io/hostname..)" + re.escape(host)
    value = re.sub(pattern, rb"\1" + b"x" * len(host), row.value, flags=re.DOTALL)
    return row._replace(value=value)


class Recorder(BusyClusterCase):
    """A test only for the sake of its cleanups."""

    def test_record(self) -> None:
        """Make every mistake, and undo none."""
        mistakes = {}
        for scene in self.install(SCENES):
            self.await_quiet(_PAUSE)
            scene.precede()
            mistakes[scene.name] = self.blunder(scene)
        self.await_quiet(_PAUSE)
        Recording(list(map(_anonymous, self.recording.rows)), mistakes).save()


if __name__ == "__main__":
    unittest.main(defaultTest="Recorder")
