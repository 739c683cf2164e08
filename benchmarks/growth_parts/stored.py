"""Scenes in which a store has more and more backups, made up from one real snapshot."""

from __future__ import annotations

import json
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from functools import partial
from io import BytesIO
from itertools import groupby

from attrs import evolve
from etcd3.etcdrpc.kv_pb2 import KeyValue
from snapshot import settings_of

from e2d.archive.change_log import hour_of
from e2d.archive.cluster_choice import MAX_WATCHED
from e2d.archive.manifest import (
    decode_heartbeat,
    decode_manifest,
    encode_heartbeat,
    encode_manifest,
    heartbeat_path,
)
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.sealing import KEY_BYTES
from e2d.archive.segments import (
    NONCE_BYTES,
    DataKey,
    Mark,
    Position,
    Records,
    Segment,
    SegmentWriter,
    fingerprint,
    public_hash,
)
from e2d.model import ClusterID, Revision
from e2d.model.changes import Change
from e2d.snapshots.reading import marks
from e2d.snapshots.reading.change_log import name_of
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.snapshots.restoring.drill.history import PastDrill
from growth_parts.frame import Case, Options, Scene
from growth_parts.sites import Setup, Site, command, new_site, only
from tests.harness.stores.s3_server import shared_s3

WRITES_PER_SECOND = 3
LOGGED_KEYS = 1000
"""The log overwrites so many keys, so that only its length grows."""

SECOND, HOUR = timedelta(seconds=1), timedelta(hours=1)


class Forge:
    """Stops a node, and writes what nodes would have stored before its snapshot."""

    def __init__(self, site: Site) -> None:
        site.e2d("snapshot save")
        site.node.stop()
        self.site, self.store = site, site.node.root / "store"
        self.settings = settings_of(str(site.node.config))
        self.keys = load_keys(self.settings)
        path = min(self.store.glob("*/*/0*.json"))
        self.manifest = decode_manifest(path.read_bytes(), ())
        self.snapshot = path.with_suffix(".snap").read_bytes()
        real = SnapshotName.parse(self.manifest.name)
        assert real is not None
        self.real = real
        beat = (self.store / heartbeat_path(real.folder)).read_bytes()
        self.heartbeat = decode_heartbeat(beat, real.folder, ())
        site.facts["base"] = self.manifest.revision
        self.follows: dict[str, object] = {}

    def write(self, name: str, content: bytes) -> None:
        """Store an object."""
        (self.store / name).parent.mkdir(parents=True, exist_ok=True)
        (self.store / name).write_bytes(content)

    def backup(self, folder: ClusterFolder, at: datetime) -> SnapshotName:
        """Store the real snapshot again, as if it was taken then."""
        name = evolve(
            self.real, folder=folder, taken_at=at, version=secrets.token_hex(4)
        )
        manifest = evolve(self.manifest, name=str(name), taken_at=at, ended_at=at)
        self.write(name.snapshot, self.snapshot)
        signers = self.keys.signing_key, self.keys.passphrase
        self.write(name.manifest, encode_manifest(manifest, *signers))
        return name

    def generation(self, number: int, at: datetime, seconds: int) -> None:
        """Store a snapshot, its log merged by hours, and the last heartbeat."""
        self.keys = load_keys(self.settings)  # each process has its own salt
        folder = evolve(
            self.real.folder, generation=number, cluster_id=ClusterID(number)
        )
        base = self.backup(folder, at)
        signers = self.keys.signing_key, self.keys.passphrase
        segments = self._segments(base, seconds)
        for _, group in groupby(
            segments, lambda e: hour_of(e.header.end.mark.ended_at)
        ):
            parts = list(group)
            content = b"".join(b"".join(each.encode(*signers)) for each in parts)
            self.write(str(name_of(parts[0].header, parts[-1].header)), content)
        last = self.manifest.revision + seconds * WRITES_PER_SECOND
        heartbeat = evolve(
            self.heartbeat,
            folder=folder,
            revision=Revision(last),
            logged=last,
            written_at=at + seconds * SECOND,
            interval=1,
            snapshot=str(base),
            follows=dict(list(self.follows.items())[-MAX_WATCHED:]),
        )
        self.write(heartbeat_path(folder), encode_heartbeat(heartbeat, signers[0]))
        self.follows[str(folder)] = [heartbeat.beat, last]
        self.site.facts |= {"last": last, "time": heartbeat.written_at.isoformat()}
        self.site.facts["lately"] = (heartbeat.written_at - 300 * SECOND).isoformat()

    def _segments(self, base: SnapshotName, seconds: int) -> Iterator[Segment]:
        secret = secrets.token_bytes(KEY_BYTES)
        data_key = DataKey(secret, self.keys.wrap(secret))
        mark = Mark(base.taken_at, base.taken_at, self.manifest.revision)
        start = Position(revision=mark.revision, hash=None, mark=mark)
        changes: list[Change] = []
        for _ in range(seconds):
            follows = fingerprint(changes, start.revision)
            last = start.revision + WRITES_PER_SECOND
            changes = [self._put(each + 1) for each in range(start.revision, last)]
            moment = start.mark.ended_at + SECOND
            mark = Mark(moment, moment, last)
            end = Position(revision=last, hash=public_hash(changes, last), mark=mark)
            nonce = secrets.token_bytes(NONCE_BYTES)
            writer = SegmentWriter(BytesIO(), data_key, nonce)
            writer.add(Records(changes, {}, follows), start.revision)
            yield writer.finish(base.folder, start, end)
            start = end

    def _put(self, revision: int) -> Change:
        turn, number = divmod(revision - self.manifest.revision - 1, LOGGED_KEYS)
        row = KeyValue(
            key=b"/logged/%d" % number,
            value=(b"at %d" % revision).ljust(self.site.options.value_bytes, b"."),
            version=turn + 1,
            create_revision=revision - turn * LOGGED_KEYS,
            mod_revision=revision,
        )
        return Change(revision, is_delete=False, row=row.SerializeToString())


def add_log(forge: Forge, seconds: int) -> None:
    """One generation with a long log."""
    shutil.rmtree(forge.store)
    forge.generation(1, forge.real.taken_at - seconds * SECOND, seconds)


def add_generations(forge: Forge, count: int) -> None:
    """A generation each minute, with ten seconds of log."""
    shutil.rmtree(forge.store)
    for number in range(1, count + 1):
        forge.generation(
            number, forge.real.taken_at - 60 * (count + 1 - number) * SECOND, 10
        )


def add_snapshots(forge: Forge, count: int) -> None:
    """A snapshot and a drill each hour. Each tenth snapshot is named and kept."""
    folder = forge.real.folder
    for number in range(count):
        name = forge.backup(folder, forge.real.taken_at - (count - number) * HOUR)
        if number % 10 == 0:
            mark = marks.Mark(
                snapshot=name, name=f"kept{number}", until=marks.FOREVER, serial=1
            )
            forge.write(name.mark, mark.encode(forge.keys))
        drill = PastDrill(at=name.taken_at, passed=True, version=name.version)
        path = forge.store / f"{folder}/drills-{drill.at:%Y-%m}.ndjson"
        with path.open("a") as file:
            print(json.dumps(drill.document()), file=file)
        forge.site.facts["version"] = name.version


@contextmanager
def with_backups(
    add: Callable[[Forge, int], None], setup: Setup, size: int, options: Options
) -> Iterator[Site]:
    """A node that is stopped. A bucket has versions, and gets a copy of ``store``."""
    local = evolve(setup, s3=False)
    with new_site(size, local, options, continuous={"enabled": False}) as site:
        add(Forge(site), size)
        if setup.s3:
            bucket = shared_s3().bucket()
            shared_s3().keep_versions(bucket)
            site.configure(file=f"s3://{bucket}/", s3=shared_s3().keys())
            site.e2d(
                f"snapshot copy --from=file://{site.node.root}/store/ --to=s3://{bucket}/"
            )
            site.derive_all()
        yield site


def new_bucket(site: Site) -> None:
    """Make ``{bucket}``."""
    site.facts["bucket"] = f"s3://{shared_s3().bucket()}/"


def copy_once(site: Site) -> None:
    """Fill ``{target}``."""
    site.e2d("snapshot copy --to={target}")


def keep_spare(site: Site) -> None:
    """Stop the node, and copy its store to ``spare``, unless that is there."""
    site.stop()
    site.shell("test -d spare || cp -r store spare")


LS, CP = "ls -lR store", "cp -r store out; sync -f out"
CAT = "find store -name '*.json' -exec cat {{}} +"
VERIFY = "e2d snapshot verify"
VERIFY_NEW = f"{VERIFY} -c rekey.yaml"
LAST = "revision:? +{last}"
HISTORY = "keys history --prefix=/ --since=30d"

OF_LOG = [
    command("snapshot verify", LAST),
    command("snapshot list", "{last}", LS),
    command("snapshot fetch --output=out/db", LAST, VERIFY),
    command("snapshot fetch --output=out/db --prefix=/logged/", LAST, VERIFY),
    command("snapshot verify --drill", LAST, VERIFY),
    command("snapshot copy --to={target}", "copied [1-9]", CP),
    command(HISTORY, "{last}", VERIFY, most=1.5),
    command("keys history /logged/1 --since=30d --values --json", '"now": "', VERIFY),
    command(f"{HISTORY} --limit=1000000", "{last}", VERIFY),
    command("keys history --prefix=/ --since={lately}", "{last}", job=1),
    command("keys get /logged/1 --revision={last}", r"at \d+", VERIFY),
    command("keys get /logged/1 --time={time}", r"at \d+", VERIFY),
    command("keys diff --revision={base} --to={last}", r"[1-9][\d,]* added", VERIFY),
    command("snapshot rekey --key=secret -c rekey.yaml", "changed 1 ", VERIFY_NEW),
]
OF_SNAPSHOTS = [
    command("snapshot list", "{version}", CAT),
    command("snapshot list --json", "{version}", CAT),
    command("snapshot drills --since=10y", "{version}", CAT),
    command("snapshot show kept0", "stored sha256", LS),
    command("snapshot verify", "whole", LS),
    command("snapshot copy --to={target}", "copied [1-9]", CP),
    command(
        "snapshot copy --to={target} --json", '"objects": 0', CAT, prepare=copy_once
    ),
    command("snapshot copy kept0 --to={target}", "copied snapshot", LS),
    command("keys get /.e2d/size --revision={base}", "configured", LS),
    command("keys diff --revision={base} --to={base}", "0 deleted", LS),
    command("snapshot prune --dry-run -c prune.yaml", "would remove", CAT),
    command("status --full", "serving", job=1, prepare=Site.serve),
    command(
        "snapshot keep {version} --for=7y --name=new", "new", LS, prepare=Site.serve
    ),
    command("snapshot save --name=newer", "kept forever", LS, prepare=Site.serve),
    command(
        "snapshot rekey --key=secret -c rekey.yaml",
        "changed [1-9]",
        CP,
        prepare=Site.stop,
    ),
    command(
        "snapshot prune --yes -c rekey.yaml",
        "removed [1-9]",
        "rm -r spare",
        prepare=keep_spare,
    ),
]
OF_GENERATIONS = [
    command("snapshot list", "{last}", CAT),
    command("snapshot verify", LAST, LS),
    command("snapshot fetch --output=out/db --generation=1", LAST, LS),
    command("snapshot drills", "0 drills", LS),
    command("snapshot copy --to={target}", "copied [1-9]", CP),
    command(HISTORY, "{last}", CAT),
    command(f"{HISTORY} --generation=1", "{last}", LS),
    command("keys get /logged/1 --revision={last} --generation=1", r"at \d+", LS),
    command("keys get /logged/1 --time={time}", r"at \d+", LS),
    command("keys diff --revision={base} --to={last} --generation=1", "30 added", LS),
    command("snapshot restore --dry-run -c down.yaml", "to revision {last}", LS),
    command("snapshot prune --dry-run -c prune.yaml", "would remove", CAT),
    command("snapshot prune --generation=1 --yes", "emoved", LS),
    command("snapshot rekey --key=secret -c rekey.yaml", "changed [1-9]", CP),
]
IN_S3 = [
    command("snapshot list --store-as-of='1h ago..now'", "{version}"),
    command("snapshot copy --to={bucket}", "copied [1-9]", prepare=new_bucket),
    *(
        evolve(e, peer=None)
        for e in only(OF_SNAPSHOTS, "list$|verify|copy|keys get|rekey|--yes")
    ),
]


def _scene(
    name: str,
    usual: int,
    add: Callable[[Forge, int], None],
    cases: list[Case[Site]],
    **setup: bool,
) -> Scene[Site]:
    unit = name.partition(",")[0].replace("log", "seconds")
    return Scene(
        name, unit, 3, usual, partial(with_backups, add, Setup(**setup)), cases
    )


SCENES = [
    _scene("log", 8_640, add_log, OF_LOG),
    _scene("snapshots", 500, add_snapshots, OF_SNAPSHOTS),
    _scene("snapshots, S3", 50, add_snapshots, IN_S3, s3=True),
    _scene("generations", 30, add_generations, OF_GENERATIONS),
    _scene(
        "generations, passphrase",
        3,
        add_generations,
        only(OF_GENERATIONS, "list|verify|30d$|rekey"),
        passphrase=True,
    ),
]
