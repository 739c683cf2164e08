"""Tests of `e2d.cli.backups.output`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import Catalogue, catalogue_of
from e2d.cli.backups.listing.snapshots import print_catalogues
from e2d.cli.backups.output import progress_bar

NAME = (
    "792c0ee8fc582fb3/000001-25f6c1bb425d5ef8"
    "/00000000000000000050-20260101T024217Z-e418b6cf"
)


class ListTests(SynchronousTestCase):
    """What ``e2d snapshot list`` says beside the snapshots."""

    def listed(self, *names: str, revision: int = 50) -> str:
        """The list of a store with these objects, whose manifests have a revision."""

        async def revision_of(_name: object) -> int:
            return revision

        async def pages() -> AsyncIterator[Catalogue]:
            yield catalogue_of((name, 1) for name in names)

        with redirect_stdout(StringIO()) as output:
            printing = print_catalogues(pages(), revision_of, original=False)
            self.successResultOf(Deferred.fromCoroutine(printing))
        return output.getvalue()

    def test_manifest_alone(self) -> None:
        """Its snapshot is missing; it is no foreign object."""
        text = self.listed(f"{NAME}.json")
        self.assertRegex(text, "missing.*e418b6cf")
        self.assertNotIn("object", text)

    def test_log_of_a_busy_cluster(self) -> None:
        """It begins at the revision in the manifest, beyond that in the name."""
        log = (
            f"{NAME.rpartition('/')[0]}/changes/{60:020}-{54:020}-20260101T024219Z.log"
        )
        names = f"{NAME}.json", f"{NAME}.snap", log
        self.assertRegex(self.listed(*names, revision=53), "from 53 .* to 60 ")
        self.assertNotIn("change log", self.listed(*names, revision=52))

    def test_foreign(self) -> None:
        """Other JSON files are."""
        self.assertRegex(self.listed("notes.json"), "object.*notes.json")


class Terminal(StringIO):
    """A stream on which a progress bar is shown."""

    def isatty(self) -> bool:
        """It always is one."""
        return True


class ProgressBarTests(SynchronousTestCase):
    """The bar of a long transfer."""

    def test_advances(self) -> None:
        """It ends at 100 %, even if the transfer is larger than expected."""
        with redirect_stderr(Terminal()) as out, progress_bar("", 10) as report:
            for done in (2, 5, 12):
                report(done)
        self.assertRegex(out.getvalue(), "20%.*50%.*100%")
