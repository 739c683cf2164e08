"""A fetched revision, restored by etcd's own tool, answers as the source did."""

import json
import subprocess
from pathlib import Path
from random import Random

from tests.harness.bare import BareEtcd
from tests.harness.clusters import long
from tests.harness.histories import b64, rows, write_history
from tests.harness.lines import on_each_line
from tests.harness.load import Gateway
from tests.harness.logged import LogCase
from tests.harness.restores import command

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
