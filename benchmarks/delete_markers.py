"""
How long a survey of a versioned bucket takes behind delete markers, and without them.

The store is Ceph's gateway behind a proxy that delays each answer by 50 ms. Run
``scripts/fetch radosgw`` first. The bucket has a snapshot for each hour, and a merged
log. Then it gets a marker for each second of that log, as merging leaves them.

The first survey is that of a command or of a node that starts. A daemon repeats it.
Aim: twice the time of a repeated survey without markers, which lists no versions.
The last line is JSON.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any

from twisted.internet import task

from e2d.archive.change_log import LogName
from e2d.archive.retention import RetentionPolicy
from e2d.interfaces import IDaemonReactor
from e2d.model import Revision
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.s3.store import open_s3_store
from e2d.snapshots.stores.wrappers import LazyStore
from e2d.support.machine.threads import SnapshotThreads

sys.path.append(str(Path(__file__).parent.parent))

from tests.config.loading import loaded
from tests.harness.stores.radosgw import PROGRAMS, shared_radosgw
from tests.harness.stores.s3_server import CREDENTIALS, S3Server
from tests.harness.stores.slow_link import SlowLink, slow_link
from tests.snapshots.saved import INTERVAL, NOON, Saving

AIM = 2.0
HOUR = 3600
ROUNDS = 7


def backups(seconds: int) -> tuple[dict[str, bytes], list[str]]:
    """The objects of a cluster with a write each second, and those that it merged."""
    saving = Saving(retention=RetentionPolicy(last=1000, hourly=0, daily=0, weekly=0))
    saving.founded()
    (cluster,) = saving.world.clusters.values()
    (node,) = cluster.nodes.values()
    saving.heartbeats.startService()
    saving.service.startService()
    hours = range(10, seconds + 10, HOUR)
    for revision in hours:
        node.replica.store.revision = saving.etcd.skipped = Revision(revision)
        saving.put()
        saving.pass_seconds(INTERVAL)
    folder = saving.names()[-1].folder

    def name(first: int, last: int) -> str:
        return str(LogName(folder=folder, first=first, last=last, ended_at=NOON))

    ends = [*hours[:-1], *range(hours[-1], hours.stop, 60), hours.stop]
    log = {name(before + 1, last): b"x" for before, last in pairwise(ends)}
    merged = [name(second, second) for second in range(hours.start, hours.stop)]
    return saving.store.content | log, merged


async def surveys(pool: SnapshotThreads, link: SlowLink, bucket: str) -> list[float]:
    """The median seconds of a first and of a repeated survey."""
    url = f"s3://{bucket}/"
    snapshot = {"file": url, "s3": S3Server(link.endpoint).keys()}
    options = loaded(json.dumps({"snapshot": snapshot})).snapshot
    open_store = partial(open_s3_store, url, options, pool.run)
    times: tuple[list[float], ...] = ([], [])
    for _ in range(ROUNDS):
        store = LazyStore(url, pool.run, open_store)
        await store.objects_after("~", 4)  # connects
        for taken in times:
            began = time.perf_counter()
            answer, _beats = await StoreSurvey(store, SnapshotKeys()).run()
            taken.append(time.perf_counter() - began)
            assert answer.newest is not None, answer
    return list(map(median, times))


async def compare(reactor: IDaemonReactor, link: SlowLink, markers: int) -> None:
    """Fill a bucket, and print the ratios."""
    pool = SnapshotThreads(reactor)
    pool.threads.start()
    reactor.addSystemEventTrigger("before", "shutdown", pool.stop)
    server = shared_radosgw()
    client: Any = server.client()
    bucket = server.bucket()
    server.keep_versions(bucket)
    objects, merged = backups(markers)
    for name, content in objects.items():
        client.put_object(Bucket=bucket, Key=name, Body=content)
    _, fast = await surveys(pool, link, bucket)

    def delete(start: int) -> None:
        keys = [{"Key": name} for name in merged[start : start + 100]]
        client.delete_objects(Bucket=bucket, Delete={"Objects": keys, "Quiet": True})

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(delete, range(0, markers, 100)))
    behind = await surveys(pool, link, bucket)
    ratios = {}
    for row, slow in zip(("first", "repeated"), behind, strict=True):
        ratio = ratios[row] = round(slow / fast, 2)
        verdict = "met" if ratio <= AIM else "MISSED"
        print(f"{row} survey: {slow:.3f} s, without {fast:.3f} s: {ratio}, {verdict}")
    began = time.perf_counter()
    client.list_objects_v2(Bucket=bucket)
    print(f"one plain listing, with no delay: {time.perf_counter() - began:.3f} s")
    met = max(ratios.values()) <= AIM
    print(json.dumps({"benchmark": "delete_markers", **ratios, "aim_met": met}))


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--markers", type=int, default=20_000)
    markers = parser.parse_args().markers
    if markers < 1:
        parser.error("--markers is at least 1")
    if not (PROGRAMS / "radosgw").exists():
        raise SystemExit("no radosgw: run scripts/fetch radosgw")
    os.environ.update(CREDENTIALS, AWS_EC2_METADATA_DISABLED="true")
    with slow_link(shared_radosgw().endpoint) as link:
        task.react(compare, (link, markers))


if __name__ == "__main__":
    main()
