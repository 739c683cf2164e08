"""How a connection notices a restore, and where automatic keys go on after it."""

from __future__ import annotations

from random import Random
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db.kv.restores import ERA, Restores, Seen, era_of
from e2d.e2db.tables.numbering import carried_over
from e2d.etcd.scratch.tools import ADDED_REVISIONS


class NoticingTests(SynchronousTestCase):
    """A connection has seen revision 100 of cluster 1."""

    def setUp(self) -> None:
        """Give it that reply."""
        self.restores = Restores()
        self.reply(1, 100)

    def reply(self, cluster_id: int, revision: int, restores=0, least=0) -> tuple:
        """What it knows after another."""
        header = SimpleNamespace(cluster_id=cluster_id, revision=revision)
        self.restores.note(header, restores, least)
        return self.restores.seen, self.restores.went_back

    def test_member_that_lags(self) -> None:
        """A lower revision is no restore, if the reply need not have a higher one."""
        self.assertEqual((Seen(0, 100), False), self.reply(1, 90))

    def test_went_back(self) -> None:
        """Otherwise it is one, and a later one that leaps does not make up for it."""
        self.assertEqual((Seen(1, 90), True), self.reply(1, 90, least=100))
        self.assertEqual((Seen(2, 2 * ERA), True), self.reply(2, 2 * ERA, restores=1))

    def test_next_era(self) -> None:
        """A cluster that reaches it by its own writes was not restored."""
        self.reply(1, ERA - 1)
        self.assertEqual((Seen(0, ERA + 1), False), self.reply(1, ERA + 1))

    def test_late_reply(self) -> None:
        """One of the old cluster is no second restore."""
        self.reply(2, 2 * ERA)
        self.assertEqual((Seen(1, 2 * ERA), False), self.reply(1, 101))


def first_reuse(rule) -> int | None:
    """
    The first seed with which a rule gives a key out twice.

    A table is restored from any of its snapshots, by an e2d that may not know the
    newest revisions. Some tables begin with a key that is far above the revision.
    """
    for seed in range(300):
        random = Random(seed)
        revision = written = random.choice((1, ERA - 50, 7 * ERA + 3))
        last = random.choice((0, 10**15))
        snapshots, used = [(last, written)], set()
        for _ in range(40):
            revision += random.choice((1, 1, 20))
            if random.random() < 0.3:
                snapshots.append((last, written))
            elif random.random() < 0.3:
                last, written = random.choice(snapshots)
                revision += ADDED_REVISIONS - random.choice((0, 100))
            else:
                last, written = rule(last, written, revision) + 1, revision
                if last in used:
                    return seed
                used.add(last)
    return None


class NumberingTests(SynchronousTestCase):
    """Seeded histories of inserts, snapshots and restores."""

    def test_no_key_twice(self) -> None:
        """No key is given out twice."""
        self.assertIsNone(first_reuse(carried_over))

    def test_mutant_fixed_step(self) -> None:
        """The same step for each restore fails when a snapshot is restored twice."""

        def rule(last, written, now):
            return last + (ADDED_REVISIONS if era_of(now) > era_of(written) else 0)

        self.assertIsNotNone(first_reuse(rule))

    def test_mutant_only_a_floor(self) -> None:
        """The start of the era alone does nothing for keys above it."""
        self.assertIsNotNone(first_reuse(lambda last, _, now: max(last, era_of(now))))
