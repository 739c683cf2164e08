"""Tests of `e2d.undo.previous_values`, on a simulated etcd."""

from collections import Counter
from contextlib import nullcontext
from random import Random

from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import Selection
from e2d.interfaces import Put
from e2d.undo import previous_values
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import KeyHistory, Revisions
from e2d.undo.sources import look_at_cluster
from tests.options import examples, slow, thorough
from tests.simulation.changed import load_changed
from tests.undo.simulated import now, one_etcd

KEYS = [b"/k/%d" % number for number in range(5)] + [b"/k/\xff\x00", b"/other"]


class Story:
    """
    Keys are written. A history of them has gaps, and etcd has compacted a part.

    :ivar states: the true keys and values at each revision.
    """

    def __init__(self, seed) -> None:
        self.random, self.clock = Random(seed), Clock()
        self.client, _ = one_etcd(self.clock, self.random)
        self.states = {now(self.client.revision()): {}}
        for _ in range(30):
            self.write()

    def write(self) -> None:
        """Put some keys in a transaction, or delete one."""
        random, state = self.random, dict(self.states[max(self.states)])
        keys = random.sample(KEYS, random.choice([1, 1, 3]))
        if random.random() < 0.3:
            state.pop(keys[0], None)
            now(self.client.delete(keys[0], None))
        else:
            puts = {key: random.choice([b"", random.randbytes(4)]) for key in keys}
            state |= puts
            now(self.client.transact([], [Put(*e, None) for e in puts.items()], []))
        self.states[now(self.client.revision())] = state

    def read(self):
        """A reader with overlapping parts of the history, in any order."""
        revisions = sorted(self.states)
        history = KeyHistory(Selection(b"/k/", True), values=True, every_key=True)
        for _ in range(3):
            after, last = sorted(self.random.sample(revisions, 2))
            history.next_source()
            reading = self.client.changes(
                after + 1, last, lambda batch: execute(history.add, batch.changes)
            )
            history.cover(Revisions(after, now(reading)))
        cluster = now(
            look_at_cluster(self.clock, self.client, lambda *_: nullcontext(int))
        )
        reader = HistoryReader(
            history=history, cluster=cluster, backups=None, wall_clock=0
        )
        reader.span = Revisions(revisions[0], revisions[-1])
        reader.oldest = self.random.choice(revisions[1:])
        now(self.client.compact(reader.oldest))
        return reader

    def check(self, code):
        """Return how many previous values are known and unknown."""
        reader = self.read()
        shown = Revisions(*sorted(self.random.sample(sorted(self.states), 2)))
        now(code.read_previous(reader, [shown]))
        found = Counter()
        for write in reader.history.writes.between(*shown):
            before = self.states[write.revision - 1].get(write.key)
            assert write.value == self.states[write.revision].get(write.key)
            assert write.is_new == (before is None)
            assert write.previous in (None, before), "a wrong value"
            assert write.previous == before or write.revision <= reader.oldest, "unread"
            found["known" if write.previous == before else "unknown"] += 1
        assert bool(reader.problems) == bool(found["unknown"])
        return found


class PreviousValueTests(SynchronousTestCase):
    """A previous value is the true one, or unknown because nothing has it."""

    def run_stories(self) -> None:
        """Both outcomes occur."""
        stories = (Story(seed).check(previous_values) for seed in range(examples(30)))
        self.assertEqual({*sum(stories, Counter())}, {"known", "unknown"})

    @slow
    def test_few_keys(self) -> None:
        """They are read one by one."""
        self.run_stories()

    @slow
    def test_many_keys(self) -> None:
        """They are read by their prefix."""
        self.patch(previous_values, "_MAX_SINGLE_READS", 0)
        self.run_stories()

    def caught(self, finding, old, new) -> None:
        """Some seed has this finding if a piece of the code is replaced."""
        name = "undo.previous_values"
        code = load_changed(self.id(), [name], [(name, old, new)], [name])[name]
        for seed in range(300):
            try:
                Story(seed).check(code)
            except AssertionError as error:
                if str(error) == finding:
                    return
        self.fail("the mutant has survived")

    @thorough
    def test_mutant_across_gaps(self) -> None:
        """It takes a value from before a gap."""
        self.caught("a wrong value", "known_after=known.after", "known_after=0")

    @thorough
    def test_mutant_late_state(self) -> None:
        """It reads the state after the first write, and not before it."""
        old = "cluster.read(part, at, "
        self.caught("a wrong value", old, "cluster.read(part, at + 1, ")
