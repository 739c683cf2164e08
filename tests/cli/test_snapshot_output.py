"""Tests of `e2d.cli.snapshot_output`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import redirect_stdout
from io import StringIO

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import Catalogue, catalogue_of
from e2d.cli.snapshot_output import print_catalogues

NAME = (
    "792c0ee8fc582fb3/000001-25f6c1bb425d5ef8"
    "/00000000000000000050-20260101T024217Z-e418b6cf"
)


class ListTests(SynchronousTestCase):
    """What ``e2d snapshot list`` says of objects that are no whole backup."""

    def listed(self, name: str) -> str:
        """The list of a store with this one object."""

        async def pages() -> AsyncIterator[Catalogue]:
            yield catalogue_of([(name, 1)])

        with redirect_stdout(StringIO()) as output:
            printing = print_catalogues(pages(), original=False)
            self.successResultOf(Deferred.fromCoroutine(printing))
        return output.getvalue()

    def test_manifest_alone(self) -> None:
        """Its snapshot is missing; it is no foreign object."""
        text = self.listed(f"{NAME}.json")
        self.assertRegex(text, "missing.*e418b6cf")
        self.assertNotIn("object", text)

    def test_foreign(self) -> None:
        """Other JSON files are."""
        self.assertRegex(self.listed("notes.json"), "object.*notes.json")
