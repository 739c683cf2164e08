"""The S3 store on a server in this process, with a million objects or odd habits."""

from __future__ import annotations

import os
from pathlib import Path

from e2d.archive.retention import RetentionPolicy
from e2d.interfaces import ORIGINAL, StoredObject, StoreError
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.writing.pruning import Pruner
from e2d.support import aws_sessions
from tests.harness.stores.s3_in_memory import BucketCase
from tests.snapshots.crowded import CrowdedStore
from tests.snapshots.stores.listings import MILLION, CrowdedCase


class MillionTests(BucketCase, CrowdedCase):
    """A cluster has left a million objects."""

    def setUp(self) -> None:
        """Serve them."""
        self.serve(self.run_after(MILLION))
        self.pruner = Pruner(
            self.open(), RetentionPolicy(last=495, hourly=0, daily=0, weekly=0)
        )

    def test_newest(self) -> None:
        """A few requests and a page of names find the newest backup and its log."""
        answer, _ = self.successResultOf(StoreSurvey(self.open(), SnapshotKeys()).run())
        self.assertEqual(answer.newest.source.name, str(self.newest))
        self.assertEqual((len(self.bucket.requests), self.bucket.listed), (9, 1003))

    def test_newest_without_tokens(self) -> None:
        """A server that cannot page ListObjectsV2 at most doubles the requests."""
        self.bucket.tokens = self.bucket.starts = False
        answer, _ = self.successResultOf(StoreSurvey(self.open(), SnapshotKeys()).run())
        self.assertEqual(answer.newest.source.name, str(self.newest))
        self.assertLess(len(self.bucket.requests), 16)

    def test_denied(self) -> None:
        """Without the right to remove, retention lists a page, and tries three."""
        self.bucket.refusals = {"DELETE": (403, "AccessDenied")}
        pruning = self.successResultOf(self.pruner.prune(self.newest))
        self.assertTrue(pruning.is_forbidden)
        self.assertEqual((len(self.bucket.requests), self.bucket.listed), (11, 1000))

    def test_wrong_key(self) -> None:
        """Credentials that are refused are not taken for a store that keeps all."""
        self.bucket.refusals = {"DELETE": (403, "InvalidAccessKeyId")}
        pruning = self.successResultOf(self.pruner.prune(self.newest))
        self.assertFalse(pruning.is_forbidden)
        self.assertIn("check the credentials", str(pruning.problem))


class HangingCredentialsTests(BucketCase):
    """A ``credential_process`` that hangs is ended, and its arguments are not shown."""

    def check(self, profiles: str) -> None:
        """List the bucket with profiles of which the last has such a process."""
        self.serve(CrowdedStore())
        config = Path(self.mktemp()).absolute()
        config.write_text(f"{profiles}\ncredential_process = sleep 20")
        variables = {
            "AWS_CONFIG_FILE": str(config),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.bucket.server_port}",
            "HOME": str(config.parent),
        }
        self.patch(os, "environ", variables)
        self.patch(aws_sessions, "PROCESS_SECONDS", 0.01)
        error = self.failureResultOf(self.open().objects(), StoreError).value
        self.assertIn("credential_process", str(error))
        self.assertNotIn("sleep", str(error))

    def test_own_profile(self) -> None:
        """The process is in the profile that e2d uses."""
        self.check("[default]")

    def test_source_profile(self) -> None:
        """The process supplies the keys with which a role is assumed."""
        role = "role_arn = arn:aws:iam::123456789012:role/e2d"
        self.check(f"[default]\n{role}\nsource_profile = keys\n[profile keys]")


class HabitTests(BucketCase):
    """Servers differ."""

    def setUp(self) -> None:
        """Serve an empty bucket."""
        self.serve(CrowdedStore())
        self.content = self.bucket.store.content

    def names(self, path: str) -> list[str]:
        """What a store lists."""
        return [each.name for each in self.successResultOf(self.open(path).objects())]

    def test_missing(self) -> None:
        """Google's 404 for the removal of a missing key is a success."""
        self.successResultOf(self.open().remove("a"))
        self.bucket.refusals = {"DELETE": (404, "NoSuchBucket")}
        self.failureResultOf(self.open().remove("a"), StoreError)

    def test_short_pages_from_the_start(self) -> None:
        """A server may list one key at a time, and ignore where to begin."""
        self.content |= dict.fromkeys("abcdefghij", b"")
        self.bucket.most, self.bucket.starts = 1, False
        page = self.successResultOf(self.open().objects_after("c", 4))
        self.assertEqual([each.name for each in page.objects], ["d", "e", "f"])
        self.assertTrue(page.more)

    def test_no_tokens(self) -> None:
        """Without continuation tokens, each object is still listed once."""
        self.content |= {f"p/{name}": b"" for name in "abcdefg"}
        self.bucket.most, self.bucket.tokens, self.bucket.starts = 2, False, False
        self.assertEqual(self.names("/p/"), list("abcdefg"))
        page = self.successResultOf(self.open("/p/").objects_after("d", 9))
        self.assertEqual([found.name for found in page.objects], list("efg"))

    def test_no_way_to_continue(self) -> None:
        """A listing that repeats a page, or stops at an empty one, is an error."""
        self.content |= dict.fromkeys("abc", b"")
        self.bucket.tokens = self.bucket.markers = False
        for most in (2, 0):
            self.bucket.most = most
            failure = self.failureResultOf(self.open().objects(), StoreError)
            self.assertIn("check the S3 service", str(failure.value))
        self.content["p//e/literal"] = b""
        self.assertRaises(StoreError, self.open, "/p//e/")

    def test_literal(self) -> None:
        """Objects under a path as it was written stay in use, if there are any."""
        self.content["p/e/clean"] = b""
        self.assertEqual(self.names("/p//e/"), ["clean"])
        self.content["p//e/literal"] = b""
        self.assertEqual(self.names("/p//e/"), ["literal"])

    def test_literal_original(self) -> None:
        """So does a snapshot of the original e2d."""
        self.content["p//etcd.gz"] = b"abc"
        found = self.successResultOf(self.open("/p//etcd.gz").original())
        self.assertEqual(found, StoredObject(ORIGINAL, 3))

    def test_literal_refused(self) -> None:
        """A server that refuses the path as it was written has nothing there."""
        self.content["p/e/clean"] = b""
        self.bucket.refusals = {"p//e/": (400, "InvalidArgument")}
        self.assertEqual(self.names("/p//e/"), ["clean"])

    def test_literal_not_known(self) -> None:
        """A failure does not decide between the two paths."""
        denied = (403, "AccessDenied")
        for refusals in [
            {"p//e/": (503, "SlowDown")},
            {"p//e/": denied, "p/e/": denied},
        ]:
            self.bucket.refusals = refusals
            self.assertRaises(StoreError, self.open, "/p//e/")
