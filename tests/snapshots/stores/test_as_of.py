"""Tests of `e2d.snapshots.stores.as_of` with any history, and with a long one."""

from __future__ import annotations

from datetime import timedelta

from attrs import define
from hypothesis import given, strategies

from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces.snapshot_store import ObjectVersion, Period, VersionPage
from e2d.snapshots.stores import as_of
from e2d.snapshots.stores.as_of import StoreAsOf
from tests.snapshots.saved import NOON

SECOND = timedelta(seconds=1)
EVENTS = strategies.tuples(
    strategies.sampled_from(["a", "ab", "b"]), strategies.booleans()
)


@define
class Versions:
    """One write or deletion a second. An object's size is the second of its write."""

    events: list[tuple[str, bool]]
    page_size: int
    requests: int = 0

    async def page(self, prefix, after, _limit):
        """See `IOldVersions.page`."""
        self.requests += 1
        start = (after[0], -int(after[1] or 0))
        keys = sorted((name, -at) for at, (name, _) in enumerate(self.events))
        rest = [key for key in keys if key > start and key[0].startswith(prefix)]
        found = [self.version(-key[1]) for key in rest[: self.page_size]]
        more = len(rest) > len(found)
        return VersionPage(
            found, (found[-1].name, found[-1].version_id) if more else None
        )

    def version(self, at):
        """That of one event."""
        name, is_write = self.events[at]
        return ObjectVersion(
            name=name,
            version_id=str(at),
            made_at=NOON + at * SECOND,
            size_bytes=at if is_write else None,
            is_latest=False,
        )


class AsOfTests(SynchronousTestCase):
    """`StoreAsOf`."""

    @given(strategies.lists(EVENTS), *[strategies.integers(0, 8)] * 3)
    def test_replay(self, events, start, length, page_size):
        """It has what a replay gives that ignores the deletions of the period."""
        expected = {}
        for at, (name, is_write) in enumerate(events[: start + length + 1]):
            if is_write:
                expected[name] = at
            elif at < start:
                expected.pop(name, None)
        period = Period(NOON + start * SECOND, NOON + (start + length) * SECOND)
        store = StoreAsOf("past", Versions(events, page_size + 1), period)
        alone = self.successResultOf(store.version_of("a"))
        self.assertEqual(alone and alone.size_bytes, expected.get("a"))
        listed = self.successResultOf(store.objects())
        self.assertEqual({found.name: found.size_bytes for found in listed}, expected)

    def test_bounded(self):
        """Earlier versions are skipped, and a forgotten name is looked up again."""
        self.patch(as_of, "_MAX_REMEMBERED", 1)
        versions = Versions([("a", True)] * 8640 + [("b", True)], 10)
        store = StoreAsOf("past", versions, Period(NOON, None))
        self.successResultOf(store.objects())
        self.assertEqual(self.successResultOf(store.version_of("a")).size_bytes, 8639)
        self.assertEqual(versions.requests, 3)
