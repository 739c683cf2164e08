"""
What a total loss costs under steady writes, and whether each node's metrics say so.

The rounds take turns: all nodes die at once; the writer of the log dies some seconds
before the others; or a restored cluster is lost before it has a snapshot of its own.
No node may promise anything in that window.

``E2D_LOSSES`` is the number of rounds, and ``E2D_SEED`` chooses their moments.
"""

import contextlib
import os
import re
import signal
import time
from itertools import cycle, islice, pairwise
from math import inf
from random import Random

from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import lose, start
from tests.harness.snapshots.steady_writes import SteadyWriter, meanwhile
from tests.harness.stores.s3_proxy import forward, refuse
from tests.harness.watching import until
from tests.options import long

ROUNDS = int(os.environ.get("E2D_LOSSES", "5"))

MOST_LOST = 1.5
TICK = 1.0

LIFE = 10.0
"""A cluster is lost within so many seconds after its first write was stored."""

AT_ONCE, WRITER_FIRST, IN_WINDOW = "at once", "writer first", "in the window"

_LAG = re.compile(r"^e2d_backup_lag_seconds (\S+)$", re.MULTILINE)
_LOSS = re.compile(r"^e2d_backup_loss_seconds (\S+)$", re.MULTILINE)


def kill_at_once(nodes):
    """SIGKILL all e2ds and etcds, and return when that was."""
    pids = [each.running.pid for each in nodes]
    pids += [pid for each in nodes for pid in each.etcds()]
    killed = time.perf_counter()
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):  # e2d has just stopped this one
            os.kill(pid, signal.SIGKILL)
    return killed


def refuse_snapshots(asked) -> None:
    """The store takes claims and heartbeats, and no backup."""
    is_upload = asked.kind in {"write", "begin"}
    is_backup = is_upload and re.search(r"/[0-9]{20}-", asked.path)
    (refuse(403, "AccessDenied") if is_backup else forward)(asked)


def promises_something(node) -> bool:
    """Whether it says how many seconds a total loss would cost."""
    return _LOSS.search(node.get("/metrics")[1]) is not None


def say(line) -> None:
    """Print a line at once."""
    print(line, flush=True)  # noqa: T201


@long
class LossWindowTests(LogCase):
    """Three nodes on S3, with TLS, users and encryption."""

    timeout = 120 + 120 * ROUNDS

    def sample(self, nodes, lags, promises) -> None:
        """Note each node's lag and promise, between question and answer."""
        for each in nodes:
            asked = time.perf_counter()
            metrics = each.get("/metrics")[1]
            for pattern, samples in ((_LAG, lags), (_LOSS, promises)):
                if found := pattern.search(metrics):
                    samples.append((asked, time.perf_counter(), float(found[1])))

    def understated(self, writes, samples):
        """For each sample, by how many seconds it was below the truth."""
        times = [(each.answered, self.watched.stored_at(each)) for each in writes]

        def truth(asked, answered):
            waiting = (asked - at for at, stored in times if stored > answered)
            return max(0.0, next(waiting, 0.0))

        return [truth(asked, answered) - lag for asked, answered, lag in samples]

    def live(self, nodes, first, kind, life):
        """Let the cluster live until its loss. Return that time, lags and promises."""
        lags, promises = [], []
        with meanwhile(lambda: self.sample(nodes, lags, promises), 0.2):
            if kind == IN_WINDOW:
                for each in nodes:
                    until(
                        "it says that it has no backup",
                        lambda node=each: "since the restore" in str(node.view()),
                        FORMING,
                    )
                    self.assertIsNone(each.view()["snapshots"]["newest"])
            else:
                until(
                    "it is stored", lambda: self.watched.arrival(first), FORMING, 0.05
                )
            if kind == WRITER_FIRST:
                until(
                    "all promise", lambda: all(map(promises_something, nodes)), FORMING
                )
            time.sleep(life)
        if kind == WRITER_FIRST:
            writer = self.watched.arrivals[-1].node
            others = [each for each in nodes if each is not writer]
            self.writer_died = time.perf_counter()
            os.kill(writer.running.pid, signal.SIGKILL)
            with meanwhile(lambda: self.sample(others, lags, promises), 0.2):
                time.sleep(4.0)
        return kill_at_once(nodes), lags, promises

    def round(self, nodes, writer, first, kinds, life):
        """
        Lose the cluster, and await the next.

        :param kinds: of this round and of the next one.
        :return: the errors of the lag, and the next cluster's first write.
        """
        before, (kind, next_kind) = writer.keys(), kinds
        killed, samples, promises = self.live(nodes, first, kind, life)
        held = nodes if next_kind == IN_WINDOW else ()
        self.watched.faults = dict.fromkeys(held, refuse_snapshots)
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
        own = (a.at for a in self.watched.arrivals if a.cluster_id == first.cluster_id)
        backed_up_at = min(own, default=inf)
        errors = self.understated(writes, samples)
        too_low = self.understated(writes, promises)
        # The oldest write that was lost had this age when each promise was made.
        too_low += [lost - (killed - at) - loss for at, _, loss in promises if missing]
        say(
            f"{kind}: first write stored after"
            f" {self.watched.stored_at(first) - first.answered:.2f} s;"
            f" killed after {killed - first.answered:.1f} s:"
            f" lost {lost:.2f} s ({len(missing)} of {len(writes)} writes);"
            f" {len(promises)} promises, {-max(too_low, default=0):.2f} s to spare;"
            f" the lag was at most {max([0.0, *errors]):.2f} s too low;"
            f" back after {following.answered - killed:.0f} s"
        )
        self.assertEqual([each for each in promises if each[1] < backed_up_at], [])
        self.assertLessEqual(max(too_low, default=0), 0)
        if kind == AT_ONCE:
            self.assertLessEqual(lost, MOST_LOST)
        elif kind == WRITER_FIRST:
            self.assertLessEqual(lost, MOST_LOST + killed - self.writer_died)
        return errors, following

    def test_total_losses(self) -> None:
        """None loses more than any node has promised, or 1.5 s of a working log."""
        seed = int(os.environ.get("E2D_SEED") or Random().randrange(10**6))
        say(f"\nE2D_SEED={seed}")
        random, errors = Random(seed), []
        kinds = [*islice(cycle((AT_ONCE, IN_WINDOW, WRITER_FIRST)), ROUNDS), None]
        cluster, nodes = self.secured(newest())
        writer = SteadyWriter.to(nodes)
        with writer.writing():
            first = writer.writes[0]
            for pair in pairwise(kinds):
                life = random.uniform(0.0, LIFE)
                more, first = self.round(nodes, writer, first, pair, life)
                errors += more
        cluster.await_voters(*cluster.nodes)
        self.assertLessEqual(max(errors), TICK)
