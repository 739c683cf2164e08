"""
The scratch directory of a drill.

It is locked while in use, since the daemon and an operator may start a drill at the
same time. Any files in an unlocked directory were left by a process that was killed.
"""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack, suppress

from attrs import define, field

from e2d.snapshots.restoring.drill.room import DrillRunning, DrillSkipped
from e2d.support.files import make_directory
from e2d.support.machine.mounts import is_mount_point
from e2d.support.temporary import locked_directory


@define(eq=False, repr=False)
class Workspace:
    """The locked scratch directory of one restore drill. The methods block."""

    _path: str
    _held: ExitStack = field(factory=ExitStack, init=False)

    def open(self) -> str:
        """
        Create and lock the restore drill's directory. Call `close` even if this fails.

        :return: an empty directory within it.
        :raises DrillRunning: another drill uses it.
        :raises OSError: it can't be made.
        """
        work = os.path.join(self._path, "work")
        try:
            make_directory(self._path)
            self._held.enter_context(locked_directory(self._path))
            # A disk that is mounted for drills may have other files.
            own = work if is_mount_point(self._path) else self._path
            self._held.callback(shutil.rmtree, own, ignore_errors=True)
            with suppress(FileNotFoundError):
                shutil.rmtree(work)
            os.mkdir(work, 0o700)
        except BlockingIOError:
            raise DrillRunning(
                f"{self._path}: another drill is running in this directory: wait for"
                " it to finish"
            ) from None
        return work

    def close(self) -> None:
        """Delete the scratch directory, if this object has locked it."""
        self._held.close()


def remove_leftovers(path: str) -> None:
    """Delete the scratch files that a killed drill has left. Blocks."""
    if os.path.lexists(path):
        workspace = Workspace(path)
        with suppress(DrillSkipped, OSError):  # the next drill reports it
            workspace.open()
        workspace.close()
