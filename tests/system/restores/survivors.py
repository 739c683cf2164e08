"""Kills a majority of a cluster while clients write."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Sequence

from tests.harness.clients.load import Writers
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.snapshots.restores import lose, start
from tests.harness.watching import until


def kill_under_writes(
    cluster: Cluster, dead: Sequence[Node], lagging: Sequence[Node] = ()
) -> None:
    """
    Kill nodes at one moment. The acknowledged writes that the log of any other node
    has count as written.

    :param lagging: survivors that miss the last writes.
    """
    left = [each for each in cluster.running() if each not in dead]
    pids = [pid for each in dead for pid in each.remains()]
    left[0].ctl("put", "/_e2d/volatile", "x")
    writers = Writers(cluster.leader().client, "scene/load")
    with writers.writing():
        for each in lagging:
            each.crash()
        enough = writers.count() + 200
        until("there are writes", lambda: writers.count() > enough)
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        start(*lagging)
    logs = (path for each in left for path in each.data.glob("member/wal/*.wal"))
    held = {
        key.decode()
        for path in logs
        for key in re.findall(rb"scene/load\d/\d{6}", path.read_bytes())
    }
    cluster.written |= {k: v for k, v in writers.acknowledged.items() if k in held}
    lose(*dead)
