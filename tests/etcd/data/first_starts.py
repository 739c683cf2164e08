"""A test case for the first start of an etcd."""

from __future__ import annotations

import os
import shutil
from collections.abc import Coroutine
from typing import Any

from twisted.internet.defer import Deferred

from e2d.interfaces import DataDirectoryError
from e2d.model import DataState
from tests.etcd.on_disk import OnDisk


class FirstStartCase(OnDisk):
    """Test cases with a data directory and one e2d."""

    def setUp(self) -> None:
        """Given both."""
        super().setUp()
        self.directory = self.make()

    def now[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a call."""
        result: T = self.successResultOf(Deferred.fromCoroutine(work))
        return result

    def refused[T](self, work: Coroutine[Any, Any, T]) -> str:
        """The error of a call."""
        failure = self.failureResultOf(Deferred.fromCoroutine(work), DataDirectoryError)
        message = str(failure.value)
        self.assertNotIn("\n", message)
        return message

    def seen(self) -> DataState:
        """The state of the directory for the e2d that runs."""
        return self.now(self.directory.examine(10.0))

    def vanish(self) -> None:
        """Delete everything, e2d's own records too."""
        shutil.rmtree(self.path / "member")
        shutil.rmtree(self.path / "e2d")

    def aside(self) -> list[str]:
        """The reasons in the names of the directories that are set aside."""
        there = self.path / "e2d/aside"
        names = os.listdir(there) if there.exists() else []
        return sorted(name.split("-", 1)[1] for name in names)
