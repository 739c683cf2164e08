"""Tests of `e2d.undo.key_history`."""

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.segments import Mark
from tests.undo.samples import at, delete, history_of, put

SPAN = st.tuples(st.integers(0, 12), st.integers(0, 12))


def lines(history, after=0):
    """The revisions and the counts of each entry."""
    return [
        (each.revision, each.last_revision, each.puts, each.deletes)
        for each in history.entries(after)
    ]


class EntryTests(SynchronousTestCase):
    """`KeyHistory.entries`."""

    def test_selection(self) -> None:
        """A key counts by its beginning, and not by its value."""
        history = history_of(
            put(2, b"/b/a"), put(3, b"/b", b"/a"), put(3, b"/a2"), delete(3, b"/a1")
        )
        self.assertEqual(lines(history), [(3, 3, 1, 1)])
        self.assertEqual([each.key for each in history.entries(0)], [b"/a2"])
        self.assertEqual(lines(history, after=3), [])

    def test_values(self) -> None:
        """They are kept on request. A delete has none, and an empty one is one."""
        changes = put(2, b"/a", b"x"), delete(3, b"/a"), put(4, b"/a", b"")
        kept, not_kept = history_of(*changes, values=True), history_of(*changes)
        self.assertEqual([each.value for each in kept.entries(0)], [b"x", None, b""])
        self.assertEqual([each.value for each in not_kept.entries(0)], [None] * 3)

    def test_run_of_deletes(self) -> None:
        """A loop of deletes is one entry, however long. A put or a distance ends it."""
        loop = [delete(revision, b"/a") for revision in range(2, 303, 100)]
        history = history_of(
            *loop,
            put(303, b"/a"),
            delete(304, b"/a"),
            delete(405, b"/a"),
            marks={1: 0, 500: 1},
        )
        self.assertEqual(
            lines(history),
            [(2, 302, 0, 4), (303, 303, 1, 0), (304, 304, 0, 1), (405, 405, 0, 1)],
        )

    def test_run_without_times(self) -> None:
        """Then any other revision ends it: it may have been hours later."""
        history = history_of(*(delete(revision, b"/a") for revision in (2, 3, 5)))
        self.assertEqual(lines(history), [(2, 3, 0, 2), (5, 5, 0, 1)])

    def test_large_delete_in_a_run(self) -> None:
        """It has a revision of its own."""
        large = (delete(3, b"/a%d" % number) for number in range(10))
        history = history_of(delete(2, b"/a"), *large)
        self.assertEqual(lines(history), [(2, 2, 0, 1), (3, 3, 0, 10)])

    def test_pause_ends_run(self) -> None:
        """Deletes that are seconds apart are separate."""
        deletes = (delete(revision, b"/a") for revision in (2, 3, 4, 5))
        history = history_of(*deletes, marks={2: 0, 3: 4, 4: 8, 5: 14})
        self.assertEqual(lines(history), [(2, 4, 0, 3), (5, 5, 0, 1)])

    def test_times(self) -> None:
        """A change lies between two marks, and is exact if those are near."""
        puts = (put(revision, b"/a") for revision in (2, 4, 6, 9))
        history = history_of(*puts, marks={2: 0, 5: 1, 8: 60})
        self.assertEqual(
            [(each.after, each.before, each.is_exact) for each in history.entries(0)],
            [
                (None, at(0), False),
                (at(0), at(1), True),
                (at(1), at(60), False),
                (at(60), None, False),
            ],
        )

    def test_idle_time(self) -> None:
        """Of several marks of one revision, the nearest ones count."""
        history = history_of(put(2, b"/a"), put(3, b"/a"), marks={2: 50, 3: 101})
        history.add_mark(Mark(at(100), at(100), 2))
        history.add_mark(Mark(at(0), at(0), 2))
        self.assertEqual(
            [(each.after, each.before) for each in history.entries(0)],
            [(None, at(0)), (at(100), at(101))],
        )


class UntilTests(SynchronousTestCase):
    """The end of a history."""

    def test_run_is_cut(self) -> None:
        """A loop of deletes counts only those up to the end."""
        history = history_of(*(delete(revision, b"/a") for revision in range(2, 9)))
        self.assertEqual([each.deletes for each in history.entries(0, 4)], [3])

    def test_time(self) -> None:
        """A revision is left out only if it is known to be later."""
        history = history_of(marks={2: 0, 5: 10, 8: 20})
        found = [history.last_by(at(second)) for second in (-1, 5, 15, 25)]
        self.assertEqual(found, [2, 5, 8, None])

    def test_wrong_time(self) -> None:
        """A mark that is dated too late hides nothing."""
        history = history_of(marks={2: 0, 5: 7200, 8: 20, 9: 30, 12: 40})
        self.assertEqual(history.last_by(at(25)), 9)


class SourceTests(SynchronousTestCase):
    """Several sources of one history."""

    def test_parts_and_repeats(self) -> None:
        """The parts of a revision add up, but not those of another source."""
        history = history_of(delete(2, b"/a1"))
        history.add([delete(2, b"/a2")])
        history.next_source()
        history.add([delete(2, b"/a1"), delete(2, b"/a2"), put(3, b"/a")])
        self.assertEqual(lines(history), [(2, 2, 0, 2), (3, 3, 1, 0)])
        keys = [write.key for write in history.writes.between(0, 9)]
        self.assertEqual(keys, [b"/a1", b"/a2", b"/a"])

    def test_discard(self) -> None:
        """It drops only what the current source has brought in that span."""
        history = history_of(put(3, b"/a"))
        history.next_source()
        history.add([put(revision, b"/a") for revision in (2, 3, 4, 5)])
        history.discard((0, 4))
        self.assertEqual(lines(history), [(3, 3, 1, 0), (5, 5, 1, 0)])
        self.assertEqual([e.revision for e in history.writes.between(0, 9)], [3, 5])

    @given(st.lists(SPAN, max_size=5), SPAN)
    def test_missing(self, covered, asked) -> None:
        """The missing spans have exactly the revisions that no source has covered."""

        def revisions(spans):
            return [n for after, last in spans for n in range(after + 1, last + 1)]

        history = history_of()
        for each in covered:
            history.cover(each)
        self.assertEqual(
            revisions(history.missing(asked)),
            sorted({*revisions([asked])} - {*revisions(covered)}),
        )
