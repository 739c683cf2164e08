"""Disks that are older than the snapshot store serve only if an operator says so."""

import re
import shlex
import shutil
from functools import partial
from pathlib import Path

from tests.harness.clients.load import Writers
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.manual.advice import follow
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.copies import store_away
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LOGGED
from tests.harness.snapshots.restores import (
    age_heartbeats,
    await_code,
    command,
    lose,
    start,
)
from tests.harness.snapshots.undoing import numbered
from tests.harness.watching import until
from tests.options import long
from tests.system.restores.choices import ChoiceCase

H19 = "E2D-H19"
OLD, NEW = numbered(5, b"old"), numbered(5, b"new")


def commands_in(remedy):
    """The arguments of each command in some advice, without the node's paths."""
    found = re.findall("`e2d ([^`]*)`", remedy)
    return [shlex.split(re.sub(r" (--socket|-c) \S+", "", words)) for words in found]


def printed(node):
    """The arguments of the commands for the backup and for the disk, in a halt."""
    remedy = await_code(node, H19, "older than the snapshot store")["remedy"]
    return commands_in(remedy)


class ImageCase(ChoiceCase):
    """Takes images of disks, and puts them back."""

    def image_of(self, node):
        """Cut the power of a node, and copy its disk."""
        node.crash()
        copy = Path(self.mktemp()).absolute()
        shutil.copytree(node.data, copy, ignore=shutil.ignore_patterns("*.sock"))
        return copy

    def put_back(self, image, node) -> None:
        """Cut the power of a node, and replace its disk."""
        node.crash()
        shutil.rmtree(node.data)
        shutil.copytree(image, node.data)

    def overwrite(self) -> None:
        """Replace the old values, and wait until the store has the new ones."""
        for key, value in NEW.items():
            revision = self.write({key: value})
        self.stored(revision, self.node)
        self.gateway.close()

    def roll_back(self, **options):
        """A single node gets a disk with `OLD` back, while the store has `NEW`."""
        self.begin(newest(), **options)
        self.stored(self.write(OLD), self.node)
        image = self.image()
        self.overwrite()
        self.put_back(image, self.node)
        age_heartbeats(self.store)
        return image


class SingleNodeTests(ImageCase):
    """A single node comes back from an image."""

    def test_backup(self) -> None:
        """It halts without starting etcd, and ``e2d recover`` takes the backup."""
        self.roll_back()
        self.node.start()
        backup, _disk = printed(self.node)
        self.assertEqual((backup, self.node.etcds()), (["recover"], []))
        follow(self.node, H19, "e2d recover")
        self.assertEqual(self.content(b"/k/"), NEW)

    @long
    def test_disk(self) -> None:
        """The other command takes the disk, also with signed backups and for good."""
        self.roll_back(snapshot=self.sealed())
        self.node.start()
        self.assertEqual(printed(self.node)[1], ["recover", "--keep", "n1"])
        follow(self.node, H19, "e2d recover --keep NODE", NODE="n1")
        self.assertEqual(self.content(b"/k/"), OLD)
        self.await_generation(self.node, 2)
        self.node.crash()
        self.node.serve()
        command(self.node, "wait", "--for=backed-up")
        await_code(self.node, None)

    @long
    def test_later_generation(self) -> None:
        """The image has all of its generation, but the node has moved and gone on."""
        self.begin(newest())
        node = self.node
        self.stored(self.write(OLD), node)
        node.stop()
        image = self.image_of(node)
        node.move(Places())
        node.serve()
        self.await_generation(node, 2)
        self.stored(self.put(self.cluster_, node), node)
        self.put_back(image, node)
        age_heartbeats(self.store)
        node.start()
        self.assertIn("generation 2 at http", await_code(node, H19)["reason"])
        command(node, *printed(node)[0], "--yes")
        self.cluster_.check(node)

    @long
    def test_unsigned_heartbeat(self) -> None:
        """Whoever lacks the key cannot stop a node by a heartbeat."""
        self.begin(newest(), snapshot=self.sealed())
        self.node.stop()
        (path,) = self.store.glob("*/*/head.json")
        forged, count = re.subn(
            rb'("revision": |"raft_index": )', rb"\g<1>99", path.read_bytes()
        )
        self.assertEqual(count, 2)
        path.write_bytes(forged)
        self.node.serve()

    @long
    def test_upgrade(self) -> None:
        """The heartbeat of the last release counts too."""
        cluster = self.backed_up(
            requiredClusterSize=1, discovery=None, snapshot=self.directory() | LOGGED
        )
        node = cluster.add("n1")
        install(node, PREVIOUS)
        node.serve()
        self.stored(self.put(cluster, node), node)
        image = self.image_of(node)
        node.serve()
        self.stored(self.put(cluster, node), node)
        self.put_back(image, node)
        install(node, None)
        node.start()
        command(node, *printed(node)[0], "--yes")
        cluster.check(node)


@long
class LateStoreTests(ImageCase):
    """The store answers only after the image has served."""

    def serve_old_data(self):
        """Return the advice of the node, which has begun a rival generation."""
        self.roll_back()
        with store_away(self.node):
            self.node.serve()
            for _ in range(20):  # the revision no longer shows the rollback
                self.gateway.put("meanwhile", "x")
        self.await_generation(self.node, 2)
        return await_code(self.node, "E2D-H26", "generation 1")["remedy"]

    def test_keep(self) -> None:
        """A restart settles nothing, and ``--keep`` makes this the newest backup."""
        self.serve_old_data()
        self.node.stop()
        self.node.serve()
        await_code(self.node, "E2D-H26")
        keep = ("recover", "--keep", "n1")
        until("it may", lambda: not self.node.e2d(*keep, "--dry-run").code, FORMING, 2)
        command(self.node, *keep, "--yes")
        await_code(self.node, None)
        self.recover(self.node)
        self.assertEqual(self.content(b"/k/"), OLD)

    def test_backup(self) -> None:
        """The printed restore brings the lost writes back, and ends the rivalry."""
        remedy = self.serve_old_data()
        (words,) = (each for each in commands_in(remedy) if "restore" in each)
        command(self.node, *words, "--yes")
        self.gateway.close()
        self.assertEqual(self.content(b"/k/"), NEW)
        self.await_generation(self.node, 3)
        await_code(self.node, None)

    def test_overtaken(self) -> None:
        """It is a rival even if etcd has compacted all that the store could compare."""
        self.roll_back()
        with store_away(self.node):
            self.node.serve()
            for _ in range(60):
                revision = self.gateway.put("meanwhile", "x")
            self.node.ctl("compact", "--physical", str(revision))
        await_code(self.node, "E2D-H26", "generation 1")

    def test_total_loss(self) -> None:
        """Neither generation is restored unasked."""
        self.serve_old_data()
        lose(self.node)
        self.node.start()
        remedy = await_code(self.node, "E2D-H23", "name one")["remedy"]
        self.assertEqual(re.findall(r"--generation (\d)", remedy), ["1", "2"])


@long
@on_each_line
class KillTests(ImageCase):
    """The store is never ahead of a disk that has lost nothing."""

    def test_under_load(self, etcd) -> None:
        """A single node that is killed during writes serves again."""
        self.begin(etcd)
        self.node.configure(unsafeNoFsync=False)
        for _ in range(4):
            writers = Writers(self.node.client, "load", count=4)
            with writers.writing():
                self.stored(self.gateway.put("mark", "x") + 200, self.node)
                self.node.crash()
            self.gateway.close()
            self.node.serve()
        self.assertNotIn(H19, self.node.log())


@long
class ClusterTests(ImageCase):
    """Three nodes."""

    def three(self):
        """A cluster whose first writes are in the store, and its nodes."""
        cluster = self.backed_up(snapshot=self.directory() | LOGGED)
        nodes = cluster.found()
        self.stored(self.put(cluster, nodes[0]), *nodes)
        return cluster, nodes

    def test_all_rolled_back(self) -> None:
        """One node waits, a majority halts, and the recovery loses nothing."""
        cluster, nodes = self.three()
        images = [self.image_of(node) for node in nodes]
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        self.stored(self.put(cluster, nodes[0]), *nodes)
        for image, node in zip(images, nodes, strict=True):
            self.put_back(image, node)
        first, second, third = nodes
        first.start()
        await_code(first, "E2D-W01", "older than the backups")
        second.start()
        self.assertEqual(printed(second)[0], ["recover", "--gone", "n3"])
        third.start()
        for node in nodes:
            await_code(node, H19, "n1, n2, n3")
            self.assertEqual(node.etcds(), [])
        command(first, *printed(first)[0], "--yes")
        self.assert_restored(cluster, *nodes)

    def test_follower_first(self) -> None:
        """A follower that has missed writes starts as soon as another voter is up."""
        cluster, nodes = self.three()
        leader, other, follower = cluster.leader_first()
        follower.crash()
        self.stored(self.put(cluster, leader), leader, other)
        leader.crash()
        other.crash()
        follower.start()
        await_code(follower, "E2D-W01", "older than the backups")
        other.start()
        follower.wait_ready(FORMING)
        cluster.check(follower, other)
        self.assertNotIn(H19, "".join(node.log() for node in nodes))

    def test_beside_the_last_release(self) -> None:
        """Such a follower also starts beside a voter of e2d 1.6 that has no quorum."""
        cluster, _nodes = self.three()
        leader, other, follower = cluster.leader_first()
        follower.crash()
        self.stored(self.put(cluster, leader), leader, other)
        leader.crash()
        other.crash()
        install(other, PREVIOUS)
        start(other, follower)
        until("it serves", follower.ready, FORMING)
        cluster.check(follower, other)

    def test_survivor(self) -> None:
        """If the others are gone, the waiting follower's advice takes the backup."""
        cluster, _nodes = self.three()
        leader, other, follower = cluster.leader_first()
        follower.crash()
        self.stored(self.put(cluster, leader), leader, other)
        leader.crash()
        other.crash()
        follower.start()
        waits = partial(await_code, follower, "E2D-W01", "older than the backups")
        remedy = until("it has listened for the others", lambda: waits()["remedy"])
        (words,) = commands_in(remedy)
        for node in (leader, other):
            node.lose_volume()
        self.assertIn(
            "If the backup is newer", command(follower, *words, "--dry-run").out
        )
        start(leader, other)
        until("it knows them", lambda: not follower.e2d("recover", "--dry-run").code)
        command(follower, "recover", "--yes", "--now")
        self.assert_restored(cluster, leader, other, follower)
