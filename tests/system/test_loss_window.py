"""
What a total loss costs under steady writes, and whether the metric says so.

A restored cluster has no backup of its own before its first snapshot, and a loss then
costs more. Each round prints how long that lasted, and begins after it.

``E2D_LOSSES`` is the number of rounds, and ``E2D_SEED`` chooses their moments.
"""

import contextlib
import os
import re
import signal
import time
from random import Random

from tests.harness.clusters import FORMING, long
from tests.harness.lines import newest
from tests.harness.logged import LogCase
from tests.harness.restores import lose, start
from tests.harness.steady import SteadyWriter, meanwhile
from tests.harness.watching import until

ROUNDS = int(os.environ.get("E2D_LOSSES", "5"))

MOST_LOST = 1.5
TICK = 1.0

LIFE = 10.0
"""A cluster is lost within so many seconds after its first write was stored."""

_LAG = re.compile(r"^e2d_backup_lag_seconds (\S+)$", re.MULTILINE)


def kill_at_once(nodes):
    """SIGKILL all e2ds and etcds, and return when that was."""
    pids = [each.running.pid for each in nodes]
    pids += [pid for each in nodes for pid in each.etcds()]
    killed = time.perf_counter()
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):  # e2d has just stopped this one
            os.kill(pid, signal.SIGKILL)
    return killed


def say(line) -> None:
    """Print a line at once."""
    print(line, flush=True)  # noqa: T201


@long
class LossWindowTests(LogCase):
    """Three nodes on S3, with TLS, users and encryption."""

    timeout = 120 + 120 * ROUNDS

    def sample(self, nodes, samples) -> None:
        """Note the lag of each node that has one, between question and answer."""
        for each in nodes:
            asked = time.perf_counter()
            if found := _LAG.search(each.get("/metrics")[1]):
                samples.append((asked, time.perf_counter(), float(found[1])))

    def understated(self, writes, samples):
        """For each sample, by how many seconds it was below the truth."""
        times = [(each.answered, self.watched.stored_at(each)) for each in writes]

        def truth(asked, answered):
            waiting = (asked - at for at, stored in times if stored > answered)
            return max(0.0, next(waiting, 0.0))

        return [truth(asked, answered) - lag for asked, answered, lag in samples]

    def round(self, nodes, writer, first, life):
        """
        Lose the cluster, so many seconds after its log began, and await the next.

        :return: the loss, the errors of the metric, and the next cluster's first write.
        """
        samples, before = [], writer.keys()
        with meanwhile(lambda: self.sample(nodes, samples), 0.2):
            until("the log begins", lambda: self.watched.arrival(first), FORMING, 0.05)
            time.sleep(life)
            killed = kill_at_once(nodes)
        lose(*nodes)
        start(*nodes)
        writer.next_write()
        writes = [w for w in writer.writes if w.cluster_id == first.cluster_id]
        following = writer.writes[writer.writes.index(writes[-1]) + 1]
        found = writer.keys()
        missing = [each for each in writes if each.key not in found]
        self.assertEqual(missing, writes[len(writes) - len(missing) :], "a hole")
        self.assertEqual(before - found - {w.key for w in writes}, set())
        stored = [w for w in missing if self.watched.stored_at(w) < killed]
        self.assertEqual(stored, [], "the store had them")
        lost = max(0.0, killed - missing[0].answered) if missing else 0.0
        errors = self.understated(writes, samples)
        window = self.watched.stored_at(first) - first.answered
        later = [w for w in writes if w.answered > first.answered + window] or writes[
            -1:
        ]
        say(
            f"first write stored after {window:.2f} s;"
            f" killed after {killed - first.answered:.1f} s:"
            f" lost {lost:.2f} s ({len(missing)} of {len(writes)} writes);"
            f" at the worst moment {self.watched.longest_wait(later, killed):.2f} s;"
            f" {len(errors)} samples, at most {max([0.0, *errors]):.2f} s too low;"
            f" back after {following.answered - killed:.0f} s"
        )
        return lost, errors, following

    def test_total_losses(self) -> None:
        """None loses more than 1.5 s, and the metric is at most a tick too low."""
        seed = int(os.environ.get("E2D_SEED") or Random().randrange(10**6))
        say(f"\nE2D_SEED={seed}")
        random, losses, errors = Random(seed), [], []
        cluster, nodes = self.secured(newest())
        writer = SteadyWriter(nodes)
        with writer.writing():
            first = writer.writes[0]
            for _ in range(ROUNDS):
                life = random.uniform(0.0, LIFE)
                lost, more, first = self.round(nodes, writer, first, life)
                losses.append(lost)
                errors += more
        cluster.await_voters(*cluster.nodes)
        self.assertLessEqual(max(losses), MOST_LOST)
        self.assertLessEqual(max(errors), TICK)
