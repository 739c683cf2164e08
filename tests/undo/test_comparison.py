"""Tests of `e2d.undo.comparison`."""

from contextlib import nullcontext

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import KeyValue
from e2d.undo import temporary_files
from e2d.undo.comparison import Comparison, Kind
from tests.undo.samples import REVISION, compared, put

KEYS = st.dictionaries(
    st.sampled_from(
        [b"\0", b"\0\0", b"a", b"a\0", b"a\0b", b"A", b"1", b"01", b"\xff"]
    ),
    st.sampled_from([b"", b"\0", b"\0a", b"\0b", b"1", b"1.0", b"\xff"]),
)


def found(comparison):
    """The keys that were deleted, changed and added."""
    return [[each.key for each in comparison.differences(kind)] for kind in Kind]


class ComparisonTests(SynchronousTestCase):
    """`Comparison`."""

    @given(KEYS, KEYS)
    def test_as_sets(self, past, present) -> None:
        """Keys and values are bytes, and the keys come in etcd's order."""
        changed = (key for key in past.keys() & present if past[key] != present[key])
        wanted = (past.keys() - present, changed, present.keys() - past)
        comparison = compared(past, present)
        self.assertEqual(found(comparison), list(map(sorted, wanted)))
        self.assertEqual(
            [each.key for each in comparison.as_written()],
            [key for key in past if past[key] != present.get(key)],
        )

    def test_empty_values(self) -> None:
        """An empty value is not a missing key. Only a present key has a revision."""
        comparison = compared({b"d": b"", b"c": b""}, {b"c": b"x", b"a": b""})
        self.assertEqual(
            [
                (e.was, e.now, e.revision)
                for k in Kind
                for e in comparison.differences(k)
            ],
            [(b"", None, 0), (b"", b"x", REVISION), (None, b"", REVISION)],
        )

    def test_last_row_counts(self) -> None:
        """A backup has the history of a key, with its deletes."""
        comparison = compared({}, {b"back": b"3"})
        comparison.add_past(
            [(b"again", 0, 2, b"1"), (b"again", 0, 3, None), (b"gone", 0, 2, b"")]
        )
        comparison.add_past([(b"again", 0, 2, b"2"), (b"gone", 0, 3, None)])
        comparison.add_past([(b"back", 0, 2, b"3"), (b"back", 0, 3, None)])
        self.assertEqual(found(comparison), [[b"again"], [], [b"back"]])
        self.assertEqual(next(comparison.differences(Kind.DELETED)).was, b"2")

    @given(KEYS, KEYS)
    def test_ranges(self, past, present) -> None:
        """It makes no difference that unchanged keys are not stored."""
        then, now = (
            [KeyValue(key, value, 2, 2, 1) for key, value in sorted(each.items())]
            for each in (past, present)
        )
        comparison = Comparison()
        comparison.add_range(then, now)
        self.assertEqual(found(comparison), found(compared(past, present)))
        self.assertEqual(comparison.has_past(), bool(past))
        comparison.forget()
        self.assertFalse(comparison.has_past())

    @given(st.lists(KEYS, max_size=3), KEYS, st.data())
    def test_backup(self, writes, present, data) -> None:
        """A backup's writes give the same result, with etcd's pages in any order."""
        comparison = Comparison()
        past = {}
        for written in writes:  # an empty value stands for a delete
            comparison.add_writes([(k, 0, 2, v or None) for k, v in written.items()])
            past |= written
        past = {key: value for key, value in past.items() if value}
        now = [KeyValue(key, value, 2, 2, 1) for key, value in sorted(present.items())]
        pages = [now[at : at + 2] for at in range(0, len(now), 2)]
        for page in data.draw(st.permutations(pages)):
            comparison.add_range((), page)
        self.assertEqual(found(comparison), found(compared(past, present)))
        self.assertEqual(comparison.has_past(), bool(past))

    def test_cost_of_backup(self) -> None:
        """Unchanged keys are not kept, and the free space is not read for each page."""
        checks = []
        self.patch(temporary_files, "require_space", checks.append)
        keys = [b"%03d" % number for number in range(200)]
        comparison = Comparison()
        comparison.add_changes(put(2, key) for key in reversed(keys))
        for key in keys[1:]:
            comparison.add_range((), [KeyValue(key, b"secret", 2, 2, 1)])
        self.assertEqual(list(filter(comparison.past_value, keys)), [b"000"])
        self.assertEqual(checks, [0])

    def test_progress(self) -> None:
        """The keys that etcd's pages have not passed are sorted under a bar."""
        shown = []

        def progress(_label, total):
            return nullcontext(lambda done: shown.append((done, total)))

        comparison = Comparison(progress)
        comparison.add_changes(put(2, b"%02d" % (n % 40)) for n in range(50))
        comparison.add_range((), [KeyValue(b"03", b"secret", 2, 2, 1)])
        self.assertEqual(len(found(comparison)[0]), 39)
        self.assertEqual(shown, [(16, 46), (32, 46), (36, 46), (46, 46)])

    def test_forget(self) -> None:
        """Nothing stays of a source that has failed midway."""
        comparison = compared({b"a": b"1", b"b": b"1"}, {b"b": b"1"})
        comparison.forget()
        self.assertEqual(found(comparison), [[], [], []])

    def test_leases(self) -> None:
        """Another lease is a change. Only the leases of keys that differ matter."""
        past = {b"a": (b"", -5), b"b": (b"", -5), b"c": (b"", 6), b"d": (b"", 7)}
        comparison = compared(past, {b"c": (b"", 8), b"d": (b"", 7)}, gone=[-5])
        self.assertEqual(sorted(comparison.leases()), [-5, 6])
        self.assertEqual(
            [(e.key, e.lease_gone) for k in Kind for e in comparison.differences(k)],
            [(b"a", True), (b"b", True), (b"c", False)],
        )
