"""
The time from a restored etcd's first write to PostgreSQL's.

The site is that of docs/guide/production/patroni.rst, with passwords and without
``failsafe_mode``. All three nodes lose their disks, and come back once the primary has
stepped down. Nobody touches Patroni. The time begins with the start of the first
etcdctl whose put succeeds. The peer is the same outage without a restore, in which the
nodes keep their disks.

``python benchmarks/applications.py [ROUNDS]`` needs root. The last line is JSON.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from statistics import median

from start import argument

sys.path.append(str(Path(__file__).parent.parent))

from tests.harness.clients.applications import Site, now
from tests.harness.clients.patroni import patroni_missing
from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import RESEATING
from tests.harness.watching import until

ROUNDS = 3
AIM_SECONDS = 30.0


def comeback(site: Site) -> float:
    """Start the stopped nodes, and return the seconds between the two first writes."""
    site.await_read_only()
    started = now()
    for node in site.cluster.nodes.values():
        node.start()

    def written() -> float | None:
        asked = now()
        said = site.etcdctl("put first write --command-timeout 1s --dial-timeout 1s")
        return asked if said.endswith("OK\n") else None

    etcd = until("etcd takes a write", written, RESEATING)
    site.await_primary()
    rounds = site.writer.events("primaries", started)
    postgres: float = next(each.time for each in rounds if each.value)
    site.await_voters()
    site.await_patroni()
    return float(postgres - etcd)


def main() -> None:
    """Measure, and print."""
    rounds = argument(__doc__, "rounds", ROUNDS, "total losses")
    if missing := patroni_missing():
        print(json.dumps({"benchmark": "applications", "skipped": missing}))
        return
    restored, restarted = [], []
    with Site(newest()) as site:
        site.start_cluster()
        site.use_passwords()
        site.start_postgres()
        site.await_patroni()
        site.set_failsafe_mode("false")
        nodes = site.cluster.running()
        for _ in range(rounds):
            for node in nodes:
                node.crash()
            restarted.append(comeback(site))
            site.lose(*nodes)
            restored.append(comeback(site))
            print(
                f"after a restore {restored[-1]:.1f} s, after a restart"
                f" {restarted[-1]:.1f} s; load average {os.getloadavg()[0]:.1f}",
                flush=True,
            )
    result = {
        "benchmark": "applications",
        "restored_seconds": round(median(restored), 1),
        "restarted_seconds": round(median(restarted), 1),
        "aim_met": max(restored) <= AIM_SECONDS,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main()
