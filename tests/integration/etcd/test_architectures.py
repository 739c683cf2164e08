"""The architectures of etcd that e2d accepts."""

import os
from pathlib import Path

from twisted.internet import reactor  # noqa: TID251 - real processes
from twisted.internet.defer import Deferred

from e2d.etcd.process.binary import BinaryFinder, LaunchFailed
from tests.harness.cases import TestCase


class ArchitectureTests(TestCase):
    """A script prints the version, since a machine cannot run all those builds."""

    def find(self, architecture):
        """Look for an etcd that was built for an architecture."""
        path = Path(self.mktemp()).absolute()
        output = f"etcd Version: 3.6.14\nGo OS/Arch: linux/{architecture}"
        path.write_text(f"#!/bin/sh\necho '{output}'\n")
        path.chmod(0o755)
        return Deferred.fromCoroutine(BinaryFinder(reactor, os.environ).find(str(path)))

    async def test_32_bit(self) -> None:
        """A 32-bit etcd is refused."""
        for architecture in ("386", "arm"):
            error = await self.assertFailure(self.find(architecture), LaunchFailed)
            self.assertIn("32-bit", str(error))

    async def test_64_bit(self) -> None:
        """A 64-bit architecture with a similar name is accepted."""
        self.assertEqual(str((await self.find("arm64")).version), "3.6.14")
