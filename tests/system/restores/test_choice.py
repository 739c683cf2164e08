"""A restore gives the moment and the history that were asked for, or refuses."""

import shutil
from datetime import UTC, datetime
from pathlib import Path

from attrs import evolve

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat
from e2d.archive.names import ClusterFolder
from e2d.model.codes import Code
from tests.harness.etcd.histories import rows
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.copies import serve_unanswered
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LOGGED, PASSWORD
from tests.harness.snapshots.restores import await_code, command, lose, start
from tests.harness.snapshots.undoing import numbered
from tests.harness.stores.s3_server import CREDENTIALS
from tests.options import long
from tests.system.restores.choices import ChoiceCase, advised

LOGIN = {"user": "root", "password": PASSWORD}


def now() -> str:
    """For ``--time``."""
    return datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes


class SharedLogTests(ChoiceCase):
    """A clone at the same address has marked the heartbeat."""

    def mark(self) -> int:
        """Stop a cluster, mark its heartbeat, and return its last revision."""
        self.begin(newest())
        node = self.node
        self.stored(self.gateway.put("first", "x"), node)
        last = self.write(numbered(5))
        self.stored(last, node)
        node.stop()
        self.gateway.close()
        (path,) = self.store.glob("*/*/head.json")
        folder = ClusterFolder.parse(str(path.parent.relative_to(self.store)))
        beat = decode_heartbeat(path.read_bytes(), folder, ())
        path.write_bytes(encode_heartbeat(evolve(beat, is_shared=True), None))
        return last

    def test_recover(self) -> None:
        """The preview of a recovery from that log warns."""
        self.mark()
        self.node.lose_volume()
        self.node.configure(recovery={"mode": "manual"})
        self.node.start()
        await_code(self.node, Code.STORE_HOLDS.value)
        done = command(self.node, "recover", "--now", "--dry-run")
        self.assertIn("WARNING: a clone", done.out)

    def test_warned(self) -> None:
        """Each command that reads that log warns, and goes on."""
        last = self.mark()
        node, warning = self.node, "WARNING: a clone"
        node.serve()
        self.await_generation(node, 3)  # 2 is left to the clone
        fetch = ("snapshot", "fetch", "--output")
        for words in (
            (*fetch, "old.db"),
            ("snapshot", "restore", "--dry-run"),
            ("keys", "restore", "--prefix=/k/", "--dry-run"),
        ):
            done = command(node, *words, f"--revision={last}", "--generation=1")
            self.assertIn(warning, done.err)
        self.assertNotIn(warning, command(node, *fetch, "new.db").err)
        self.assertIn("never pruned", node.log())


class MoveTests(ChoiceCase):
    """A single node with a store, whose disk starts at other addresses."""

    def test_move(self) -> None:
        """Nothing calls a move a restore. A copy beside the node stores nothing."""
        self.begin(newest())
        node = self.node
        self.stored(self.write(numbered(5)), node)
        for generation in (2, 3):
            node.stop()
            node.move(Places())
            node.serve()
            command(node, "wait", "--for=backed-up")
            self.await_generation(node, generation)
        for text in (node.e2d("status", "--full").out, node.get("/")[1], node.log()):
            self.assertNotRegex(text, "was restored|may be lost|rolled back")
        self.assertIn("e2d_cluster_restored_generation 1", node.get("/metrics")[1])
        node.stop()
        self.gateway.close()
        copy = self.cluster_.add("copy", overrideName="n1")
        shutil.copytree(node.data, copy.data, ignore=shutil.ignore_patterns("*.sock"))
        node.serve()
        copy.start()
        await_code(copy, "E2D-H18")
        self.assertIn("is a copy", command(copy, "recover", "--yes", code=1).err)
        copy.stop()
        self.assertEqual(len(list(self.store.glob("*/*/head.json"))), 3)


@long
class OtherHistoryTests(ChoiceCase):
    """Clones, and etcd's own tool."""

    def clone_of(self, image):
        """A node with that disk, at other addresses."""
        clone = self.cluster_.add("copy", places=Places(), overrideName="n1")
        shutil.copytree(image, clone.data)
        serve_unanswered(clone, self.node)
        return clone

    def test_clone(self) -> None:
        """Both say it, nothing is promised or pruned, and a restore asks."""
        self.begin(newest())
        node, image = self.node, self.image()
        last = [self.write({key: b"real"}) for key in numbered(5)][-1]
        self.stored(last, node)
        clone = self.clone_of(image)
        for each in (node, clone):
            await_code(each, "E2D-H26")
        clone.stop()
        refused = command(node, "snapshot", "verify", code=1)
        self.assertIn(
            f"revision {last}", node.e2d(*advised(refused.err, "generation 1")).out
        )
        self.assertNotIn("would cost", command(node, "status", "--full").out)
        command(node, "snapshot", "prune", "--yes", code=1)

    def test_clone_of_idle(self) -> None:
        """It is not behind, and yet its writes stay out of the original's backups."""
        self.begin(newest())
        self.stored(self.write({b"/k/a": b"real"}), self.node)
        clone = self.clone_of(self.image())
        clone.ctl("put", "/k/a", "cloned")
        for each in (self.node, clone):
            await_code(each, "E2D-H26")
        command(self.node, "snapshot", "verify", code=1)
        path = Path(self.mktemp()).absolute()
        command(self.node, "snapshot", "fetch", "--generation=1", f"--output={path}")
        self.assertIn(b"real", path.read_bytes())
        self.assertNotIn(b"cloned", path.read_bytes())
        self.assertNotIn("Backups continue as generation", self.node.log())

    def test_rollback_then_loss(self) -> None:
        """Only the claim is left of the rollback, which is not undone unasked."""
        self.begin(newest())
        node, good = self.node, self.write(numbered(5))
        self.stored(self.delete(b"/k/"), node)
        command(node, "snapshot", "restore", f"--revision={good}", "--yes")
        lose(node)
        self.gateway.close()
        for each in self.store.glob("*/000002-*"):
            shutil.rmtree(each)
        node.start()
        remedy = await_code(node, "E2D-H23", "no snapshot yet")["remedy"]
        remedy = remedy.replace("CONFIG", str(node.config))
        words = [*advised(remedy, "the same again"), "--yes", "--now"]
        self.assertEqual(node.run(*E2D, *words, seconds=FORMING).code, 0)
        self.assertEqual(self.content(b"/k/"), numbered(5))

    def test_bump(self) -> None:
        """A restore that keeps the cluster ID begins a generation."""
        etcd = newest()
        self.begin(etcd)
        node, before = self.node, self.write(numbered(5))
        self.stored(before, node)
        flags, path = node.etcd_arguments(), str(node.root / "by-hand.db")
        identity = node.identity()
        node.ctl("snapshot", "save", path)
        node.stop()
        self.gateway.close()
        names = (
            "name",
            "initial-advertise-peer-urls",
            "initial-cluster",
            "initial-cluster-token",
        )
        done = node.run(
            etcd.binary("etcdutl"),
            *("snapshot", "restore", path, f"--data-dir={node.root / 'restored'}"),
            *("--bump-revision=1000", "--mark-compacted"),
            *(f"--{each}={flags[each]}" for each in names),
        )
        self.assertEqual(done.code, 0, (done, flags))
        shutil.rmtree(node.data / "member")
        (node.root / "restored/member").rename(node.data / "member")
        node.serve()
        self.assertEqual(node.identity(), identity)
        self.await_generation(node, 2)
        self.assertEqual(self.fetch(node, f"--revision={before}")[1], before)
        self.assertGreater(self.fetch(node)[1], 1000)


@long
@on_each_line
class UserTests(ChoiceCase):
    """Users, roles and authentication change without a revision."""

    def test_come_back(self, etcd) -> None:
        """The snapshot after their deletion has the same revision."""
        self.begin(etcd)
        node = self.node
        self.with_users(node, "role add clerk", "user add ann:secret")
        revision = self.gateway.put("last", "x")
        self.stored(revision, node)
        moment = now()
        self.with_users(node, "user delete ann", "role delete clerk")
        by_revision = self.fetch(node, f"--revision={revision}")[0]
        self.assertEqual([key for key, _ in rows(by_revision, b"authUsers")], [b"ann"])
        command(node, "snapshot", "restore", f"--time={moment}", "--yes")
        self.assertEqual(node.ctl("user", "list").split(), ["ann"])

    def test_auth(self, etcd) -> None:
        """A time at which it may have been on is refused, unless a snapshot has it."""
        self.begin(etcd, auth=LOGIN)
        node = self.node
        self.with_users(node, f"user add root:{PASSWORD}")
        self.stored(self.gateway.put("open", "x"), node)
        before = now()
        self.with_users(node, "auth enable")
        after = now()
        refused = command(node, "snapshot", "restore", f"--time={before}", code=1)
        self.assertRegex(
            refused.err, "between the snapshots [0-9a-f]{8} .* and [0-9a-f]{8}"
        )
        open_one = node.e2d(*advised(refused.err, "that revision"), "--dry-run")
        self.assertIn("OFF", open_one.out + open_one.err)
        command(node, "snapshot", "restore", f"--time={after}", "--yes")
        node.options = ()
        self.assertNotEqual(node.etcdctl("get", "open").code, 0)


@long
class KeyTests(ChoiceCase):
    """A passphrase is the only key."""

    def passphrase(self):
        """The keys of the section ``snapshot``."""
        self.phrase = Path(self.mktemp()).absolute()
        self.phrase.write_text("the first one\n")
        return {"encryption": True, "passphraseFile": str(self.phrase)}

    def test_changed(self) -> None:
        """The new one alone restores what is written right after a snapshot."""
        self.begin(newest(), snapshot=self.passphrase())
        self.phrase.write_text("the second one\n")
        command(self.node, "snapshot", "save")
        self.stored(self.write(numbered(5)), self.node)
        self.recover(self.node)
        self.assertEqual(self.content(b"/k/"), numbered(5))

    def test_history(self) -> None:
        """It has the changes that the new one opens, and says that it lacks others."""
        self.begin(newest(), snapshot=self.passphrase())
        self.stored(self.write({b"/k/before": b"x"}), self.node)
        self.phrase.write_text("the second one\n")
        command(self.node, "snapshot", "save")
        self.stored(self.write({b"/k/after": b"x"}), self.node)
        self.stored(last := self.gateway.put("other", "x"), self.node)
        self.node.ctl("compact", str(last))
        told = self.keys("history", "--prefix=/k/")
        self.assertIn("/k/after", told.out)
        self.assertIn("some backups were not read", told.err)

    def test_together(self) -> None:
        """An undo, a rollback and a total loss, on three nodes with TLS and users."""
        etcd = newest()
        cluster = self.backed_up(
            etcd,
            self.tls(),
            etcd={"binary": etcd.binary("etcd"), "auth": LOGIN},
            snapshot={**self.bucket(), **LOGGED, **self.passphrase()},
        )
        cluster.variables = CREDENTIALS
        nodes = cluster.prepare(3)
        self.found(cluster, nodes)
        self.node = first = nodes[0]
        self.with_users(
            first, f"user add root:{PASSWORD}", "auth enable", "user add ann:x"
        )
        for each in nodes:
            each.options = first.options
        self.stored(self.put(cluster, first), *nodes)
        moment = now()
        self.phrase.write_text("the second one\n")
        key = next(iter(cluster.written))
        first.ctl("del", key)
        self.with_users(first, "user delete ann")
        old = Path(self.mktemp()).absolute()
        old.write_text("the first one\n")
        self.assertIn(
            "changing", command(first, "snapshot", "rekey", f"--key={old}").err
        )
        self.keys("restore", key, f"--time={moment}", "--yes")
        cluster.check(*nodes)
        done = command(first, "snapshot", "restore", f"--time={moment}", "--yes")
        self.assertIn("ann", done.err)
        self.assert_restored(cluster, *nodes)
        self.stored(self.put(cluster, first), *nodes)
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        self.assertEqual(first.ctl("user", "list").split(), ["ann", "root"])


@long
class ReleaseTests(ChoiceCase):
    """Beside the last release."""

    def test_mixed(self) -> None:
        """Old and new nodes write one log in turns, and either restores all of it."""
        cluster = self.backed_up(newest(), snapshot={**self.directory(), **LOGGED})
        nodes = cluster.prepare(3)
        for each in nodes:
            install(each, PREVIOUS)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        points = []
        for each in nodes:
            points.append(self.put(cluster, each))
            self.stored(points[-1], *nodes)
            for reader in nodes:
                fetched = [self.fetch(reader, f"--revision={e}")[1] for e in points]
                self.assertEqual(fetched, points)
            if each is not nodes[-1]:
                each.stop()
                install(each)
                each.serve(FORMING)
        [span] = self.listing(nodes[0])["changes"]
        self.assertEqual(span["generation"], 1)
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
