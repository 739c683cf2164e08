"""
How long e2d takes to read a distant store, beside ``rclone copy --transfers 16``.

The store is SeaweedFS behind a proxy, which delays each answer by 50 ms and limits each
connection to 50 MB/s. Run ``scripts/fetch seaweedfs`` and ``scripts/fetch rclone``
first. The backups are compressed and encrypted. Commands are timed from start to exit.

unmerged
    A small snapshot and an hour of log, of 30 writes a second, in 3,600 objects.
minutes
    The same log in one object for each minute, as during the present hour.
merged
    The same log in one object.
large
    A snapshot that takes 1 GB in the store.

``snapshot fetch`` and ``keys history`` are compared with rclone's copy to a directory.
``snapshot copy`` and rclone both copy to a second bucket behind the proxy, as to
another account. Aims: 1.5 times rclone for reading the log, and else 1.2 times.

The last line is JSON.
"""

from __future__ import annotations

import argparse
import json
import os
import secrets
import shutil
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from datetime import timedelta
from functools import cache
from io import BytesIO
from itertools import islice
from pathlib import Path

import yaml
from attrs import frozen
from cluster import Ports
from etcd3.etcdrpc.kv_pb2 import KeyValue
from maintenance import ROOT
from recovery import E2D, until, writes
from snapshot import objects, resident, settings_of
from start import configuration, scratch, started
from undo import connect

from e2d.archive.change_log import LogName
from e2d.archive.manifest import Manifest, decode_manifest
from e2d.archive.names import SnapshotName
from e2d.archive.sealing import KEY_BYTES
from e2d.archive.segments import (
    NONCE_BYTES,
    DataKey,
    Mark,
    Position,
    Records,
    SegmentWriter,
    fingerprint,
    public_hash,
)
from e2d.model.changes import Change
from e2d.snapshots.reading.change_log import name_of
from e2d.snapshots.reading.encryption_keys import load_keys

sys.path.append(str(Path(__file__).parent.parent))

from tests.harness.ports import free_ports
from tests.harness.stores.s3_server import CREDENTIALS, S3Server, s3_missing, shared_s3
from tests.harness.stores.slow_link import SlowLink, slow_link

AIMS = {
    "unmerged": {"fetch": 1.5, "history": 1.5, "copy": 1.2},
    "minutes": {"fetch": 1.5, "history": 1.5},
    "merged": {"fetch": 1.5, "history": 1.5},
    "large": {"fetch": 1.2, "copy": 1.2},
}
BYTES_PER_SECOND = 50e6
WRITES_PER_SECOND = 30
VALUE_BYTES = 1000
PREFIX = "/registry/pods/default/0"
RCLONE = shutil.which("rclone") or str(ROOT / "build/rclone/bin/rclone")

type Figures = dict[str, float]


@cache
def ports() -> Ports:
    """The node's. SeaweedFS could take the fixed ones of the other benchmarks."""
    client, peer, gossip, api = free_ports(4)
    return Ports(client=client, peer=peer, gossip=gossip, api=api)


def configure(directory: Path, **snapshot: object) -> str:
    """Write a node's configuration, with a store if one is given."""
    path = configuration(directory)
    settings = yaml.safe_load(path.read_text()) | {
        "clientAddr": f"127.0.0.1:{ports().client}",
        "peerAddr": f"127.0.0.1:{ports().peer}",
        "gossipAddr": f"127.0.0.1:{ports().gossip}",
        "api": {"addr": f"127.0.0.1:{ports().api}", "socket": f"{directory}/api.sock"},
    }
    if snapshot:
        snapshot |= {"compression": "zstd", "encryption": True}
        snapshot["keyFiles"] = str(directory / "secret")
        settings["snapshot"] = snapshot
    path.write_text(json.dumps(settings))
    return str(path)


def put_random(megabytes: int) -> None:
    """Write large values that do not compress."""
    with closing(connect(ports())) as client:
        for number in range(10 * megabytes):
            client.put(f"/random/{number}", os.urandom(100_000))


def save_snapshot(directory: Path, write: Callable[[], None]) -> None:
    """Have a node put a snapshot of some writes and a heartbeat into ``store``."""
    (directory / "secret").touch(0o600)
    (directory / "secret").write_text(secrets.token_hex(KEY_BYTES))
    (directory / "store").mkdir()
    daemon = [*E2D, "run", "-c", configure(directory)]
    with started(daemon, directory):
        until(lambda: writes(ports()), directory)
        write()
    store = f"file://{directory}/store/"
    configure(directory, file=store, continuous={"enabled": False})

    def is_saved() -> bool:
        beats = directory.glob("store/*/*/head.json")
        return any(json.loads(beat.read_text()).get("snapshot") for beat in beats)

    with started(daemon, directory):
        until(is_saved, directory, 0.2)
    shutil.rmtree(directory / "data")


def newest_manifest(directory: Path) -> Manifest:
    """The manifest of the last snapshot in ``store``."""
    return decode_manifest(max(directory.glob("store/*/*/0*.json")).read_bytes(), ())


def segments(directory: Path, seconds: int) -> Iterator[tuple[LogName, bytes]]:
    """The log that a node would write after that snapshot, without the wait."""
    keys = load_keys(settings_of(str(directory / "e2d.yaml")))
    secret = secrets.token_bytes(KEY_BYTES)
    data_key = DataKey(secret, keys.wrap(secret))
    manifest = newest_manifest(directory)
    base = SnapshotName.parse(manifest.name)
    assert base is not None
    mark = Mark(manifest.taken_at, manifest.taken_at, manifest.revision)
    start = Position(revision=mark.revision, hash=None, mark=mark)
    pairs = objects(sys.maxsize)
    changes: list[Change] = []
    for _ in range(seconds):
        follows = fingerprint(changes, start.revision)
        written = enumerate(islice(pairs, WRITES_PER_SECOND), start.revision + 1)
        changes = [put(revision, *pair) for revision, pair in written]
        last = changes[-1].revision
        moment = start.mark.ended_at + timedelta(seconds=1)
        mark = Mark(moment, moment, last)
        end = Position(revision=last, hash=public_hash(changes, last), mark=mark)
        writer = SegmentWriter(BytesIO(), data_key, secrets.token_bytes(NONCE_BYTES))
        writer.add(Records(changes, {}, follows), start.revision)
        segment = writer.finish(base.folder, start, end)
        content = b"".join(segment.encode(keys.signing_key))
        yield name_of(segment.header, segment.header), content
        start = end


def put(revision: int, key: str, value: str) -> Change:
    """The change that creates a key."""
    row = KeyValue(key=key.encode(), value=value[:VALUE_BYTES].encode(), version=1)
    row.create_revision = row.mod_revision = revision
    return Change(revision, is_delete=False, row=row.SerializeToString())


def fill_store(directory: Path, kind: str, seconds: int, megabytes: int) -> int:
    """Make the backups of one kind in ``store``, and return their last revision."""
    save_snapshot(directory, lambda: put_random(megabytes if kind == "large" else 1))
    step = {"minutes": 60, "merged": seconds}.get(kind, 1)
    return add_log(directory, 0 if kind == "large" else seconds, step)


def add_log(directory: Path, seconds: int, step: int = 1) -> int:
    """Store a log with ``step`` seconds in each object; return the last revision."""
    log = dict(segments(directory, seconds))
    names = list(log)
    for start in range(0, len(names), step):
        parts = names[start : start + step]
        path = directory / "store" / str(LogName.joined(parts))
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(b"".join(log[part] for part in parts))
    return names[-1].last if names else newest_manifest(directory).revision


def timed(
    command: Sequence[str], directory: Path, environment: dict[str, str]
) -> Figures:
    """Run a command, and delete what it has written to ``out``."""
    (directory / "out").mkdir()
    (directory / "log").write_bytes(b"")
    os.sync()
    processor = sum(os.times()[2:4])
    megabytes = 0.0
    began = time.perf_counter()
    with started(command, directory, environment) as process:
        while process.poll() is None:
            with suppress(SystemExit):  # it has just ended
                megabytes = resident("VmHWM", process.pid)
            time.sleep(0.01)
        seconds = time.perf_counter() - began
    if process.returncode:
        raise SystemExit(f"{command}: {(directory / 'log').read_text()}")
    shutil.rmtree(directory / "out")
    return {
        "seconds": round(seconds, 2),
        "processor_seconds": round(sum(os.times()[2:4]) - processor, 2),
        "megabytes": round(megabytes),
    }


@frozen
class Commands:
    """Runs e2d and rclone. To rclone, ``far`` and ``other`` are behind the proxy."""

    directory: Path
    link: SlowLink
    revision: int

    def timed(self, *command: str) -> Figures:
        """Run a command, and count its requests too."""
        environment = {"PATH": os.environ["PATH"], **CREDENTIALS}
        environment["RCLONE_CONFIG"] = os.devnull
        environment["XDG_RUNTIME_DIR"] = str(self.directory)
        for remote in ("NEAR", "FAR", "OTHER"):
            server = shared_s3() if remote == "NEAR" else self.link
            settings = {"TYPE": "s3", "PROVIDER": "SeaweedFS", "ENV_AUTH": "true"}
            for name, value in {**settings, "ENDPOINT": server.endpoint}.items():
                environment[f"RCLONE_CONFIG_{remote}_{name}"] = value
        requests = self.link.requests
        figures = timed(command, self.directory, environment)
        return figures | {"requests": self.link.requests - requests}

    def rclone(self, source: str, target: str) -> Figures:
        """Copy all objects."""
        return self.timed(RCLONE, "copy", "--transfers=16", source, target)

    def compare(self, rows: list[str]) -> Iterator[tuple[str, Figures, Figures]]:
        """Upload ``store``, and measure e2d and rclone for each row."""
        bucket, second, third = (shared_s3().bucket() for _ in range(3))
        self.rclone("store", f"near:{bucket}")
        far = S3Server(self.link.endpoint).keys()
        config = configure(self.directory, file=f"s3://{bucket}/", s3=far)
        words = {
            "fetch": ["snapshot", "fetch", "--output=out/db"],
            "history": ["keys", "history", f"--prefix={PREFIX}"],
            "copy": ["snapshot", "copy", f"--to=s3://{second}/"],
        }
        theirs: dict[str, Figures] = {}
        for row in rows:
            target = f"other:{third}" if row == "copy" else "out"
            if target not in theirs:
                theirs[target] = self.rclone(f"far:{bucket}", target)
            ours = self.timed(*E2D, *words[row], "-c", config)
            printed = (self.directory / "log").read_text()
            expected = PREFIX if row == "history" else f"revision {self.revision}"
            if expected not in printed:
                raise SystemExit(f"{row} did not print {expected!r}: {printed}")
            yield row, ours, theirs[target]


def report(title: str, aim: float, ours: Figures, theirs: Figures) -> dict[str, object]:
    """Print a row, and return it for the JSON."""
    ratio = round(ours["seconds"] / theirs["seconds"], 2)
    verdict = "met" if ratio <= aim else "MISSED"
    print(f"{title}: {ratio} times rclone (aim: {aim}): {verdict}")
    form = (
        "  {:6} {seconds:6.2f} s, {processor_seconds:5.2f} s of a core,"
        " {requests:5} requests, {megabytes} MB"
    )
    print(form.format("e2d", **ours))
    print(form.format("rclone", **theirs), flush=True)
    return {"e2d": ours, "rclone": theirs, "ratio": ratio, "aim_met": ratio <= aim}


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--store", choices=AIMS, help="only this one")
    parser.add_argument("--command", choices=AIMS["unmerged"], help="only this one")
    parser.add_argument("--seconds", type=int, default=3600, help="of the log")
    parser.add_argument("--megabytes", type=int, default=1000, help="of the snapshot")
    given = parser.parse_args()
    if min(given.seconds, given.megabytes) < 1:
        parser.error("--seconds and --megabytes are at least 1")
    if s3_missing() or not os.path.exists(RCLONE):
        raise SystemExit(s3_missing() or "no rclone: run scripts/fetch rclone")
    results = {}
    with slow_link(shared_s3().endpoint, bytes_per_second=BYTES_PER_SECOND) as link:
        for kind in [given.store] if given.store else AIMS:
            rows = [row for row in AIMS[kind] if given.command in (None, row)]
            if not rows:
                continue
            with scratch() as directory:
                last = fill_store(directory, kind, given.seconds, given.megabytes)
                for row, ours, theirs in Commands(directory, link, last).compare(rows):
                    title = f"{row}, {kind}"
                    results[title] = report(title, AIMS[kind][row], ours, theirs)
    met = all(result["aim_met"] for result in results.values())
    print(json.dumps({"benchmark": "remote_store", **results, "aim_met": met}))


if __name__ == "__main__":
    main()
