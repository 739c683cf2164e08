"""What fetching and restoring take. The sides take turns on the same backups."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cluster import POLL
from recovery import LOGGED_REVISIONS, RESTORER, await_boot, now, parts
from remote_store import BYTES_PER_SECOND, Commands, configure, fill_store
from snapshot import fill, run
from start import scratch

from sides.nodes import (
    CLIENT,
    OLD,
    PATIENCE,
    SIDES,
    await_backups,
    await_logged,
    call,
    in_bucket,
    init_cluster,
    load,
    program,
    put,
    start,
    surviving,
)
from tests.harness.nodes.daemon import Daemon
from tests.harness.stores.s3_server import shared_s3
from tests.harness.stores.slow_link import slow_link
from tests.harness.watching import until

COUNT = json.dumps({"key": "L3I=", "range_end": "eA==", "count_only": True})
"""From ``/r`` to ``x``: the keys of the snapshot, and those of the log."""


def prepared(stores: Path, kind: str, scale: float) -> Path:
    """The directory with a store of ``remote_store.py``, which is made only once."""
    kept = stores / f"{kind}-{scale:g}"
    if not (kept / "revision").exists():
        seconds, megabytes = (max(1, round(scale * full)) for full in (3600, 1000))
        with scratch() as directory:
            revision = fill_store(directory, kind, seconds, megabytes)
            kept.mkdir(parents=True)
            for name in ("store", "secret"):
                shutil.move(directory / name, kept)
        (kept / "revision").write_text(str(revision))
    return kept


def upload(store: Path) -> str:
    """Copy a directory to a new bucket, and return its name."""
    client: Any = shared_s3().client()
    bucket: str = shared_s3().bucket()

    def send(path: Path) -> None:
        name = str(path.relative_to(store))
        with path.open("rb") as content:
            client.put_object(Bucket=bucket, Key=name, Body=content)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(send, filter(Path.is_file, store.rglob("*"))))
    return bucket


def download(bucket: str, store: Path) -> None:
    """Copy a bucket to a directory."""
    client: Any = shared_s3().client()
    pages = client.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    for name in pages.search("Contents[].Key"):
        (store / name).parent.mkdir(parents=True, exist_ok=True)
        client.download_file(bucket, name, str(store / name))


def fetches(kept: Path, rounds: int) -> Iterator[tuple[str, float]]:
    """Yield a side, and the processor time of its ``snapshot fetch``."""
    bucket, revision = upload(kept / "store"), int((kept / "revision").read_text())
    with (
        scratch() as directory,
        slow_link(shared_s3().endpoint, bytes_per_second=BYTES_PER_SECOND) as link,
    ):
        shutil.copy(kept / "secret", directory)
        config = configure(directory, **in_bucket(bucket, link.endpoint))
        words = ("snapshot", "fetch", "--output=out/db", "-c", config)
        for side in rounds * SIDES:
            figures = Commands(directory, link, revision).timed(*program(side), *words)
            printed = (directory / "log").read_text()
            if f"revision {revision}" not in printed:
                raise SystemExit(f"{side} did not fetch revision {revision}: {printed}")
            print(f"{kept.name}, {side}: {figures}", flush=True)
            yield side, figures["processor_seconds"]


def recoveries(scale: float, rounds: int) -> Iterator[tuple[str, float]]:
    """Yield a side, and its seconds until the first write after a total loss."""
    with ExitStack() as stack:
        store, bucket = stack.enter_context(scratch()), shared_s3().bucket()
        nodes = init_cluster(stack, 3, in_bucket(bucket))
        keys = _back_up(nodes, scale)
        _lose(nodes)
        download(bucket, store)
        for side in rounds * SIDES:
            place = in_bucket(upload(store))
            for node in nodes:
                node.configure(snapshot=node.keys["snapshot"] | place)
            await_boot(now())  # the upload has made the heartbeat new
            with surviving(f"recovery, {side}"):
                yield side, _restore(nodes, side, keys)
            _lose(nodes)


def _back_up(nodes: list[Daemon], scale: float) -> int:
    """Have the release store a snapshot and a log, and return the number of keys."""
    for node in nodes:
        start(node, OLD)
    await_backups(nodes, "changes", "revision")
    first = nodes[0]
    first.wait_ready(PATIENCE)
    names = {"ca_cert": "ca.crt", "cert_cert": "client.crt", "cert_key": "client.key"}
    tls = {key: str(first.root / CLIENT / name) for key, name in names.items()}
    fill(round(scale * 100e6), first.client, **tls)
    await_logged(nodes)
    if (saved := first.e2d("snapshot", "save")).code:
        raise SystemExit(saved.err)
    run(load(first, "-rate=0", f"-puts={round(scale * LOGGED_REVISIONS)}"), first.root)
    await_logged(nodes)
    return _count_keys(first)


def _count_keys(node: Daemon) -> int:
    def count() -> int:
        return int(call(node, "/v3/kv/range", COUNT).get("count", 0))

    return int(until("etcd counts its keys", count, PATIENCE, POLL))


def _lose(nodes: list[Daemon]) -> None:
    for node in nodes:
        node.kill()
    for node in nodes:
        node.kill_etcd()
        shutil.rmtree(node.data)
        shutil.rmtree(node.root / "state", ignore_errors=True)


def _restore(nodes: list[Daemon], side: str, keys: int) -> float:
    def find_restorer() -> Daemon | None:
        return next((node for node in nodes if RESTORER.search(node.log())), None)

    os.sync()
    began = now()
    for node in nodes:
        start(node, side)
    restorer = until("a node restores", find_restorer, PATIENCE, POLL)
    until("the restorer takes a write", lambda: put(restorer), PATIENCE, POLL)
    written = now()
    if (found := _count_keys(restorer)) != keys:
        raise SystemExit(f"{found} of {keys} keys were restored")
    with surviving("dividing the time"):
        steps = parts(restorer.log(), began, written).items()
        listed = ", ".join(f"{name} {seconds:.2f}" for name, seconds in steps)
        print(f"recovery, {side}: {written - began:.2f} s: {listed}", flush=True)
    return written - began
