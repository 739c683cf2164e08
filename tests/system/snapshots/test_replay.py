"""A fetched revision, restored by etcd's own tool, answers as the source did."""

import json
import subprocess
from pathlib import Path
from random import Random

from e2d.archive.bbolt.writer import open_for_writing
from e2d.archive.change_log import LogName
from e2d.archive.replay import Replay
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import append_checksum
from simulation.snapshot_store import MemorySnapshotStore
from tests.harness.clients.load import Gateway
from tests.harness.etcd.bare import BareEtcd
from tests.harness.etcd.histories import b64, rows, write_history
from tests.harness.etcd.lines import on_each_line
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command
from tests.options import long
from tests.snapshots.writing.changes.logged import result

ROUNDS = 6
ACTIONS = 300
"""In each round."""


def hash_at(etcd, revision):
    """The hash of the history up to a revision, and where that is compacted."""
    answer = etcd.ctl("endpoint", "hashkv", f"--rev={revision}", "-w", "json")
    found = json.loads(answer)[0]["HashKV"]
    return found["hash"], found["compact_revision"]


def keys_at(gateway, revision):
    """All keys, with their values, revisions, versions and leases."""
    everything = {"key": b64(b"\0"), "range_end": b64(b"\0")}
    return gateway.call("/v3/kv/range", **everything, revision=revision).get("kvs", [])


@on_each_line
class ReplayTests(LogCase):
    """On each release line of etcd."""

    @long
    def test_hash_and_keys(self, etcd) -> None:
        """The source compacts after each round. One base is compacted, one is not."""
        random, answers, compacted = Random(etcd.name), {}, 1
        _, node = self.one(etcd)
        for number in range(ROUNDS):
            first = self.gateway.put("round", "x")
            last = write_history(self.gateway, random, ACTIONS)
            revision = last if number == ROUNDS - 1 else random.randrange(first, last)
            answers[revision] = hash_at(node, revision), keys_at(self.gateway, revision)
            self.stored(last, node)
            compacted = random.choice([random.randrange(compacted + 1, last), last])
            node.ctl("compact", "--physical", str(compacted))
            if number == ROUNDS // 2:
                command(node, "snapshot", "save")
        self.assertEqual(len(list(self.store.glob("*/*/*.snap"))), 2)
        for revision, (hashed, keys) in answers.items():
            path, fetched = self.fetch(node, f"--revision={revision}")
            self.assertEqual(fetched, revision)
            leases = {int.from_bytes(key) for key, _ in rows(path, b"lease")}
            self.assertLessEqual(
                {int(e["lease"]) for e in keys if "lease" in e}, leases
            )
            self.assert_answers(self.boot(etcd, path), revision, hashed, keys)

    @long
    def test_leases(self, etcd) -> None:
        """A lease has the TTL that it had at the revision; a later one is absent."""
        _, node = self.one(etcd)
        call = self.gateway.call

        def leased(lease, ttl):
            call("/v3/lease/grant", ID=lease, TTL=ttl)
            put = call("/v3/kv/put", key=b64(b"%d" % lease), lease=lease)
            return int(put["header"]["revision"])

        call("/v3/lease/grant", ID=1, TTL=100)
        command(node, "snapshot", "save")
        call("/v3/lease/revoke", ID=1)
        leased(1, 700)
        target = leased(-2, 800)
        self.stored(leased(3, 900), node)
        path, _ = self.fetch(node, f"--revision={target}")
        restored = Gateway(self.boot(etcd, path).port)
        self.addCleanup(restored.close)
        answers = [restored.call("/v3/lease/timetolive", ID=e) for e in (1, -2, 3)]
        self.assertEqual([e.get("grantedTTL") for e in answers], ["700", "800", None])

    def put_and_delete(self, node):
        """Store a revision that deletes its last put. Only an open range can."""
        puts = [{"request_put": {"key": b64(key)}} for key in (b"a", b"z")]
        delete = {"request_delete_range": {"key": b64(b"z"), "range_end": b64(b"\0")}}
        answer = self.gateway.call("/v3/kv/txn", success=[*puts, delete])
        revision = int(answer["header"]["revision"])
        self.stored(revision, node)
        return revision

    @long
    def test_deleted_put_in_snapshot(self, etcd) -> None:
        """A snapshot lacks the put that the next segment names."""
        _, node = self.one(etcd)
        self.stored(self.gateway.put("logged", "x"), node)
        revision = self.put_and_delete(node)
        last = self.gateway.put("last", "x")
        self.stored(last, node)
        # A copy is compacted, so that the segment is certainly the older of the two.
        copy = self.boot(etcd, self.fetch(node, f"--revision={revision}")[0])
        copy.ctl("compact", "--physical", str(revision))
        path = Path(self.mktemp()).absolute()
        copy.ctl("snapshot", "save", str(path))
        self.replay_onto(path, revision, last)
        node.ctl("compact", "--physical", str(revision))
        answers = hash_at(node, last), keys_at(self.gateway, last)
        self.assert_answers(self.boot(etcd, path), last, *answers)

    def replay_onto(self, path, revision, target) -> None:
        """Apply the stored log to a snapshot that etcdctl has saved."""
        store = MemorySnapshotStore()
        for each in self.objects():
            name = str(each.relative_to(self.store))
            result(store.write(name, each.read_bytes()))
        with path.open("r+b") as file:
            replay = Replay(open_for_writing(file), revision, target)
            reader = LogReader(store, SnapshotKeys())
            result(reader.replay(replay, LogName.parse(name).folder))
            file.truncate(replay.finish())
            append_checksum(file)

    @long
    def test_deleted_put(self, etcd) -> None:
        """The log goes on after a compaction has removed the put that it ends with."""
        _, node = self.one(etcd)
        self.stored(self.gateway.put("logged", "x"), node)
        node.ctl("compact", "--physical", str(self.put_and_delete(node)))
        last = self.gateway.put("last", "x")
        self.stored(last, node)
        path, _ = self.fetch(node, f"--revision={last}")
        self.assertEqual(len(list(self.store.glob("*/*/*.snap"))), 1)
        answers = hash_at(node, last), keys_at(self.gateway, last)
        self.assert_answers(self.boot(etcd, path), last, *answers)

    def boot(self, etcd, snapshot):
        """A bare etcd, from what its tool makes of a snapshot."""
        root = Path(self.mktemp()).absolute()
        root.mkdir()
        restored = BareEtcd(etcd.name, root / "data", root / "log")
        peer = f"http://127.0.0.1:{restored.port + 1}"
        subprocess.run(
            [
                etcd.binary("etcdctl" if etcd.name == "3.4" else "etcdutl"),
                *("snapshot", "restore", snapshot, f"--data-dir={root}/data"),
                f"--name={restored.name}",
                f"--initial-cluster={restored.name}={peer}",
                f"--initial-advertise-peer-urls={peer}",
            ],
            check=True,
            capture_output=True,
        )
        self.addCleanup(restored.kill)
        restored.start()
        restored.wait_until_ready()
        return restored

    def assert_answers(self, restored, revision, hashed, keys) -> None:
        """They are the source's, once it is compacted as far as that was."""
        gateway = Gateway(restored.port)
        self.addCleanup(gateway.close)
        self.assertTrue(keys_at(gateway, revision) == keys, f"keys at {revision}")
        if hash_at(restored, revision)[1] < hashed[1]:
            restored.ctl("compact", "--physical", str(hashed[1]))
        self.assertEqual(hash_at(restored, revision), hashed, f"hash at {revision}")
        restored.kill()
