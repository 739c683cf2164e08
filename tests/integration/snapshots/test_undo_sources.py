"""Where ``e2d keys history``, ``diff`` and ``restore`` find the past."""

import json
import shutil
from base64 import b64decode
from datetime import UTC, datetime, timedelta

from e2d.archive.change_log import LogName
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.ports import free_ports
from tests.harness.snapshots.restores import command
from tests.harness.snapshots.undoing import UndoCase, numbered
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long

PAST = numbered(20)
PREFIX = "--prefix=/k/"

WRONG_CLOCK = """
from datetime import timedelta
from pathlib import Path

from e2d.support.machine import clock

right = clock.wall_clock
ahead = Path(__file__).with_name("ahead")
clock.wall_clock = lambda: right() + timedelta(hours=2 if ahead.exists() else 0)
"""
"""A ``sitecustomize`` module: the clock is wrong while a file exists beside it."""


@on_newest_line
class SourceTests(UndoCase):
    """Each test deletes the keys ``PAST``, and gets them back."""

    def changes(self, *words):
        """The revision, puts and deletes of each change; and the sources."""
        found = self.told("history", PREFIX, *words)
        return (
            [(e["revision"], e["puts"], e["deletes"]) for e in found["changes"]],
            {each["source"] for each in found["sources"]},
        )

    def restore(self, point, source) -> None:
        """All keys come back from this source."""
        done = self.told("restore", PREFIX, point, "--yes")
        self.assertEqual((done["source"], done["counts"]["put_back"]), (source, 20))
        self.assertEqual(self.content(b"/k/"), PAST)

    @long
    def test_clock_step(self, etcd) -> None:
        """The daemon's clock is two hours ahead for one write, then right again."""
        self.begin(etcd)
        node = self.node
        node.stop()
        self.gateway.close()
        (node.root / "sitecustomize.py").write_text(WRONG_CLOCK)
        node.start(
            env={"PYTHONPATH": f"{node.environment()['PYTHONPATH']}:{node.root}"}
        )
        node.wait_ready()

        def put(value):
            self.stored(self.write({b"/k/a": value}), node)
            return datetime.now(UTC)  # noqa: TID251 - for real processes

        def last_time():
            name = self.objects()[-1].relative_to(self.store)
            return LogName.parse(str(name)).ended_at

        times = {b"before": put(b"before")}
        put(b"stale")
        (node.root / "ahead").touch()
        far = put(b"wrong") + timedelta(hours=1)
        self.assertGreater(last_time(), far)
        (node.root / "ahead").unlink()
        until("the idle log has the right time again", lambda: last_time() < far)
        times[b"wrong"] = datetime.now(UTC)  # noqa: TID251 - for real processes
        times[b"after"] = put(b"after")
        for value, time in times.items():
            self.stored(self.delete(b"/k/"), node)
            self.keys("restore", PREFIX, f"--time={time.isoformat()}", "--yes")
            self.assertEqual(self.content(b"/k/"), {b"/k/a": value})

    @long
    def test_many_pages(self, etcd) -> None:
        """The pages of the past and of the present end at different keys."""
        self.begin_without_store(etcd)
        past = numbered(12_000)
        at = f"--revision={self.write(past)}"
        self.write(dict.fromkeys(list(past)[:9000:9], b"changed"))
        self.write({b"/k/05000/%d" % number: b"" for number in range(5000)})
        self.delete(b"/k/1")
        counts = {"deleted": 2000, "changed": 1000, "added": 5000, "own": 0}
        self.assertEqual(self.told("diff", PREFIX, at)["counts"], counts)
        self.assertEqual(self.told("top", PREFIX)["total"]["keys"], 15_000)
        self.keys("restore", PREFIX, at, "--overwrite", "--yes")
        self.assertEqual(self.content(b"/k/"), past)

    @long
    def test_no_store(self, etcd) -> None:
        """The cluster's history is all there is, and it has no times."""
        self.begin_without_store(etcd)
        written, deleted = self.write(PAST), self.delete(b"/k/")
        self.assertEqual(
            self.changes(), ([(written, 20, 0), (deleted, 0, 20)], {"cluster"})
        )
        self.assertIn("--revision", self.keys("diff", "--time=1s ago", code=1).err)
        self.assertIn("future", self.keys("diff", "--revision=9999", code=1).err)
        self.keys("history", PREFIX, "--since=1m ago", code=2)
        planned = self.told("restore", PREFIX, f"--revision={written}", "--dry-run")
        self.assertEqual((planned["counts"]["put_back"], planned["undo"]), (20, None))
        late = self.keys("restore", PREFIX, f"--revision={deleted}", "--dry-run").out
        self.assertIn(f"is the delete, give {written}", late)
        one = self.keys("restore", "/k/", f"--revision={written}", "--dry-run").out
        self.assertIn("add --prefix", one)
        self.restore(f"--revision={written}", "cluster")
        self.node.ctl("compact", "--physical", str(deleted))
        refused = self.keys("diff", f"--revision={written}", code=1)
        self.assertIn("no backups", refused.err)
        self.assertIn("No history is available", self.keys("history", PREFIX).out)

    @long
    def test_large_history(self, etcd) -> None:
        """What is too large for one message of etcd's does not hide the rest."""
        self.begin_without_store(etcd)
        for _ in range(75):
            self.gateway.put("large", "x" * 1_000_000)
        self.write(PAST)
        deleted = self.delete(b"/k/")
        self.assertEqual(self.changes()[0][-1], (deleted, 0, 20))

    @long
    def test_snapshots_alone(self, etcd) -> None:
        """A snapshot has its own revision, and those since the compaction before it."""
        self.begin_without_log(etcd)
        written, deleted = self.write(PAST), self.delete(b"/k/")
        command(self.node, "snapshot", "save")
        lost = self.gateway.put("other", "x")
        self.node.ctl("compact", "--physical", str(self.gateway.put("other", "x")))
        changes, sources = self.changes()
        self.assertEqual(changes, [(written, 20, 0), (deleted, 0, 20)])
        self.assertIn("snapshots", sources)
        self.restore(f"--revision={written}", "store")
        command(self.node, "snapshot", "save")
        self.assertIn("nearest", self.keys("diff", f"--revision={lost}", code=1).err)
        self.gateway.put("/k/good", "x")

        def is_refused():
            words = ("restore", PREFIX, "--time=0s ago", "--overwrite", "--dry-run")
            done = self.node.e2d("keys", *words)
            return done.code == 1 and "give --revision" in done.err

        until("the last snapshot is too old for --overwrite", is_refused)

    @long
    def test_generations(self, etcd) -> None:
        """The keys from before a rollback are found, also those that it has undone."""
        self.begin(etcd)
        early = self.gateway.put("early", "x")
        written = self.write(PAST)
        self.stored(written, self.node)
        moment = datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes
        self.stored(self.gateway.put("late", "x"), self.node)
        command(
            self.node, "snapshot", "restore", f"--revision={early}", "--yes", "--now"
        )
        self.node.wait_ready(FORMING)
        self.gateway.close()
        self.assertEqual(self.changes()[0], [(written, 20, 0)])
        self.restore(f"--revision={written}", "store")
        deleted = self.delete(b"/k/")
        history = self.keys("history", PREFIX).out
        self.assertRegex(
            history,
            rf"(?s)was restored.*revision {written} +put 20.*{deleted} +deleted",
        )
        self.assertNotIn("No history is available", history)
        self.assertIn("20 deleted", self.keys("diff", PREFIX, f"--time={moment}").out)
        self.compact()
        self.restore(f"--revision={deleted - 1}", "store")
        self.assertIn("0 deleted", self.keys("diff", f"--revision={deleted - 1}").out)

    @long
    def test_time_and_outages(self, etcd) -> None:
        """``--time`` finds the revision. Either of etcd and the store may be down."""
        self.begin(etcd)
        written = self.write(PAST)
        self.stored(written, self.node)
        moment = datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes
        self.stored(self.delete(b"/k/"), self.node)
        self.restore(f"--time={moment}", "cluster")
        self.delete(b"/k/")
        self.compact()
        self.restore(f"--time={moment}", "store")
        self.assertEqual(self.changes(f"--since={moment}")[0][0][1:], (0, 20))
        refused = self.keys("diff", "--time=2h ago", code=1)
        self.assertIn("oldest", refused.err)

        deleted = self.delete(b"/k/")
        self.stored(deleted, self.node)
        self.node.stop()
        changes, sources = self.changes()
        self.assertEqual(changes[-1], (deleted, 0, 20))
        self.assertEqual(sources - {"snapshots"}, {"change log"})
        self.assertIn("e2d status", self.keys("diff", "--revision=2", code=1).err)

        self.node.serve()
        self.gateway.close()
        self.node.variables = CREDENTIALS
        s3 = {"endpoint": f"http://127.0.0.1:{free_ports(1)[0]}", "region": "us-east-1"}
        self.node.configure(snapshot={"file": "s3://dead/", "s3": s3})
        history = self.keys("history", PREFIX)
        self.assertIn("backups were not read", history.err)
        self.assertRegex(history.out, f"revision {deleted} +deleted 20")
        self.restore(f"--revision={deleted - 1}", "cluster")
        self.keys("diff", f"--revision={written}", code=1)

    @long
    def test_leases_and_own_keys(self, etcd) -> None:
        """A lease that lives gets its keys again. The others are counted."""
        self.begin(etcd)
        live, gone = (self.gateway.call("/v3/lease/grant", TTL=900)["ID"] for _ in "ab")
        self.write({b"/k/live": b"1"}, live)
        self.write({b"/k/gone": b"1"}, gone)
        written = self.write({b"/k/plain": b"", b"/_e2d/x": b"1"})
        self.gateway.call("/v3/lease/revoke", ID=gone)
        self.delete(b"/k/")
        self.delete(b"/_e2d/x")
        self.compact()
        counts = self.told("restore", "--prefix=", f"--revision={written}", "--yes")[
            "counts"
        ]
        self.assertEqual((counts["put_back"], counts["lease_gone"]), (2, 1))
        self.assertGreater(counts["own"], 0)
        self.assertEqual(self.content(b"/_e2d/x"), {})
        self.assertEqual(self.content(b"/k/"), {b"/k/live": b"1", b"/k/plain": b""})
        self.gateway.call("/v3/lease/revoke", ID=live)
        self.assertEqual(self.content(b"/k/"), {b"/k/plain": b""})

    @long
    def test_many_leases(self, etcd) -> None:
        """One list tells which have ended. An ID may be negative."""
        self.begin_without_store(etcd)
        for lease in (*range(-60, 0), *range(1, 61)):
            self.gateway.call("/v3/lease/grant", TTL=900, ID=lease)
            written = self.write({b"/k/%d." % lease: b"1"}, lease)
        self.delete(b"/k/")
        for lease in (-7, 7):
            self.gateway.call("/v3/lease/revoke", ID=lease)
        found = self.told("diff", PREFIX, f"--revision={written}")["keys"]
        self.assertEqual(
            [b64decode(e["key"]) for e in found if e["lease_gone"]],
            [b"/k/-7.", b"/k/7."],
        )

    @long
    def test_secured(self, etcd) -> None:
        """On S3 with TLS, users and encryption; also if the key is kept elsewhere."""
        cluster, nodes = self.secured(etcd)
        written = self.put(cluster, nodes[0])
        self.node = cluster.followers()[0]
        answer = json.loads(self.node.ctl("del", "--prefix", "scene/", "-w", "json"))
        deleted = answer["header"]["revision"]
        self.stored(deleted, *nodes)
        self.node.ctl("compact", "--physical", str(deleted))

        snapshot = self.node.keys["snapshot"]
        key = shutil.copy(snapshot["keyFiles"], self.node.root / "key")
        other = self.node.root / "other"
        other.write_text("cd" * 32)
        self.node.configure(snapshot={**snapshot, "keyFiles": str(other)})
        words = ("--prefix=scene/", f"--revision={written}")
        self.assertIn("--key", self.keys("diff", *words, code=1).err)
        history = self.keys("history", words[0], "--key", str(key)).out
        self.assertIn("5 deleted", self.keys(*self.advised(history, "diff")).out)

        self.node.configure(snapshot=snapshot)
        told = self.told("history", words[0], f"--since={deleted}", "--values")
        self.assertEqual(
            [bool(e["was"]) for e in told["changes"][0]["keys"]], [True] * 5
        )
        self.assertIn("5 deleted", self.keys("diff", *words, f"--to={deleted}").out)
        self.assertEqual(self.told("restore", *words, "--yes")["source"], "store")
        cluster.check(*nodes)
