"""What ``e2d snapshot list`` checks in a store."""

import json
import re
import shlex
from types import SimpleNamespace

from attrs import evolve
from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import decode_manifest, encode_manifest
from e2d.cli.backups import reading
from e2d.cli.backups.listing import snapshots
from e2d.interfaces import StoreError
from e2d.snapshots.reading import contents
from e2d.snapshots.stores.s3.versions import BucketVersions
from simulation.snapshot_store import MemorySnapshotStore
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import Logging, result


class Bucket(MemorySnapshotStore):
    """A store that counts its searches, and may refuse to list its versions."""

    searches = 0
    error = None

    async def objects_after(self, name, limit):
        """A search begins at the top."""
        self.searches += not name
        return await super().objects_after(name, limit)

    async def versions(self):
        """Fail as S3 does with a status and a code."""
        if self.error:
            status, code = self.error
            raise BucketVersions(self.url, None, None, None)._refusal(
                {
                    "Error": {"Code": code},
                    "ResponseMetadata": {"HTTPStatusCode": status},
                }
            )


class ListTests(SynchronousTestCase):
    """The store has two snapshots and a change log."""

    def setUp(self) -> None:
        """Let the command use that store."""
        log = Logging(self.mktemp())
        log.saving.heartbeats.startService()
        log.write(3)
        result(log.saving.save())
        log.write(3)
        self.first, self.last = log.saving.names()
        self.store = Bucket(content=log.store.content)
        pool = SimpleNamespace(run=at_once, reactor=log.saving.clock)
        self.patch(
            snapshots,
            "with_store",
            lambda _, work, **__: result(work(pool, self.store)),
        )

    def listed(self, *options):
        """All that the command prints."""
        done = CliRunner().invoke(
            snapshots.list_snapshots,
            ["-c", "-", *options],
            "{}",
            catch_exceptions=False,
        )
        self.assertEqual(done.exit_code, 0, done.output)
        return done.output

    def test_next_command(self) -> None:
        """The list ends with the command that tests the backups; JSON does not."""
        self.assertRegex(self.listed(), "\n  e2d snapshot verify --drill\n$")
        self.assertNotIn("--drill", self.listed("--json"))

    def test_one_search(self) -> None:
        """A healthy store is listed once, also if its server has no versions."""
        self.store.error = 501, "NotImplemented"
        self.assertNotRegex(self.listed(), "(?i)warning|note|damaged|compared")
        self.assertEqual(self.store.searches, 1)

    def test_versions_denied(self) -> None:
        """The check that could not be made is named."""
        self.store.error = 403, "AccessDenied"
        self.assertEqual(self.listed().count("s3:ListBucketVersions"), 1)

    def test_offer(self) -> None:
        """The offer reads the store as of the same time."""
        del self.store.content[self.last.snapshot]
        for period in ("2024-01-01T00:00:00Z", "2024-01-01T00:00:00Z..now"):
            typed = ["--store-as-of", period]
            offer = re.search("`e2d snapshot fetch (.*)`", self.listed(*typed))[1]
            given = reading.fetch.make_context("", shlex.split(offer)).params
            meant = snapshots.list_snapshots.make_context("", typed).params
            self.assertEqual(given["store_as_of"], meant["store_as_of"])

    def test_overwritten(self) -> None:
        """A snapshot of another size is marked, and so is one with a bad manifest."""
        for path in (self.first.snapshot, self.first.manifest):
            self.store.content[path] += b"more"
            self.assertRegex(self.listed(), f"{self.first.version}.*DAMAGED")
            found = json.loads(self.listed("--json"))["snapshots"]
            self.assertEqual([entry["damaged"] for entry in found], [True, False])

    def test_newest_overwritten(self) -> None:
        """The one before is offered."""
        self.store.content[self.last.snapshot] += b"more"
        self.assertIn(f"backup.db {self.first.version}", self.listed())

    def test_not_compared(self) -> None:
        """There are too many manifests, or the store refuses to read them."""
        self.patch(contents, "_MAX_MANIFESTS_READ", 1)
        self.assertIn("1 snapshot not compared", self.listed())
        self.store.refused["read"] = StoreError("denied")
        self.assertIn("2 snapshots not compared", self.listed())

    def test_manifest_alone(self) -> None:
        """Its snapshot is missing; it is no foreign object."""
        del self.store.content[self.first.snapshot]
        self.assertRegex(self.listed(), f"missing.*{self.first.version}")
        self.assertNotIn("object", self.listed())

    def test_foreign(self) -> None:
        """Other JSON files are foreign objects."""
        self.store.content["notes.json"] = b"{}"
        self.assertRegex(self.listed(), "object.*notes.json")

    def test_log_of_a_busy_cluster(self) -> None:
        """It begins at the revision in the manifest, beyond that in the name."""
        content = self.store.content
        manifest = decode_manifest(content[self.last.manifest], ())
        log = f"{self.last.folder}/changes/{60:020}-{54:020}-20260101T024219Z.log"
        self.store.content = {self.last.snapshot: content[self.last.snapshot], log: b""}
        for revision, is_shown in ((53, True), (52, False)):
            changed = encode_manifest(evolve(manifest, revision=revision), None)
            self.store.content[self.last.manifest] = changed
            ranges = re.findall(r"every revision from (\d+) .* to 60 ", self.listed())
            self.assertEqual(ranges, ["53"] if is_shown else [])

    def test_revision(self) -> None:
        """A write arrived after the name was chosen. The status counts it, too."""
        later = self.last.revision + 1
        manifest = decode_manifest(self.store.content[self.last.manifest], ())
        changed = encode_manifest(evolve(manifest, revision=later), None)
        self.store.content[self.last.manifest] = changed
        self.assertRegex(self.listed(), f"{self.last.version}.* UTC +{later} ")
        self.assertIn(f'"revision": {later},', self.listed("--json"))
