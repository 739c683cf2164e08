"""One cluster of the last release and this one, through the faults that lose data."""

import json
from contextlib import contextmanager

from e2d import __version__
from e2d.rpc.channel import open_channel
from tests.harness.nodes.certificates import give_ca, give_next, rotate, start
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.releases import PREVIOUS, PREVIOUS_VERSION, install
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command, lose
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long
from tests.system.security.rotations import trusted

FILES = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}


@long
class LastReleaseTests(LogCase):
    """Three nodes with TLS and encrypted backups. One stays on the last release."""

    def test_story(self) -> None:
        """No write that was acknowledged is lost, and no backup is unreadable."""
        self.ring = self.backed_up(
            snapshot={**self.directory(), **LOGGED, **self.sealed()}
        )
        self.nodes = *self.new, self.old = self.ring.prepare(3)
        self.writer = SteadyWriter([])
        self.last_release_forms_a_cluster()
        self.two_nodes_are_upgraded()
        self.leader_is_killed()
        self.ca_is_rotated()
        self.everything_is_lost()
        self.delete_is_undone()
        self.all_go_back()

    @contextmanager
    def writing(self):
        """Write with the present certificates, and then look for all writes so far."""
        pki = self.old.root / "pki"
        tls = {kind: str(pki / name) for kind, name in FILES.items()}
        self.writer.connect(
            [open_channel("127.0.0.1", node.client, **tls) for node in self.nodes]
        )
        with self.writer.writing():
            yield
            self.writer.next_write()
        self.assert_all_written()

    def assert_all_written(self) -> None:
        """Each member has each write, and no e2d has logged a traceback."""
        written = {each.key.decode() for each in self.writer.writes}
        for node in self.nodes:
            self.assertEqual(written - node.all("steady/").keys(), set())
            self.assertNotIn("Traceback", node.log())

    def await_version(self, node, version) -> None:
        """All nodes serve, and this one runs a version."""
        until(
            f"{node.name} runs {version}",
            lambda: (now := node.view()) and now["node"]["e2d_version"] == version,
        )
        self.ring.await_voters(*self.ring.nodes)

    @step
    def last_release_forms_a_cluster(self) -> None:
        """It issues the certificates, and takes the first snapshot."""
        give_ca(self.nodes)
        for node in self.nodes:
            install(node, PREVIOUS)
        start(self.ring)
        self.ring.write(self.old)
        saved = command(self.old, "snapshot", "save", "--json")
        self.first_snapshot = json.loads(saved.out)["version"]

    @step
    def two_nodes_are_upgraded(self) -> None:
        """Their etcds keep running."""
        with self.writing():
            for node in self.new:
                etcd = node.etcd_pid()
                install(node)
                command(node, "reexec")
                self.await_version(node, __version__)
                self.assertEqual(node.etcd_pid(), etcd)

    @step
    def leader_is_killed(self) -> None:
        """Once an upgraded node knows the next leader, it does not miss a quorum."""
        with self.writing():
            leader, *others = self.ring.leader_first()
            lost = leader.identity()[1]
            watched = [node for node in others if node is not self.old]
            unready = set()

            def all_serve() -> bool:
                for node in watched:
                    status = node.view()
                    member = status and status["cluster"]["member"]
                    if not member or member["leader"] in {None, lost}:
                        return False
                    if not status["cluster"]["quorum"]:
                        unready.add(node.name)
                        return False
                return True

            leader.crash()
            until("the others serve with a new leader", all_serve, FORMING, POLL)
            self.assertEqual(unready, set())
            leader.start()
            self.ring.await_voters(*self.ring.nodes)

    @step
    def ca_is_rotated(self) -> None:
        """Afterwards no node connects with an old certificate."""
        new = give_next(self.nodes)
        for stage in ("trust", "issue", "drop"):
            with self.writing():
                rotate(self.new[0], stage)
        self.assertEqual(trusted(self.nodes), {new})
        self.ring.await_looks(1, *self.nodes)
        before = self.rejected()
        self.ring.await_looks(2, *self.nodes)
        self.assertEqual(self.rejected(), before)

    def rejected(self) -> list[int]:
        """How many connections each member has rejected for their certificates."""
        logs = (node.data / "e2d/etcd.log" for node in self.nodes)
        return [log.read_text().count("rejected connection") for log in logs]

    @step
    def everything_is_lost(self) -> None:
        """The nodes restore the cluster by themselves, with all that the store has."""
        self.stored(self.writer.writes[-1].revision, *self.nodes)
        lose(*self.nodes)
        start(self.ring)
        self.assert_restored(self.ring, *self.nodes)
        self.assert_all_written()

    @step
    def delete_is_undone(self) -> None:
        """The keys come from the backups, because etcd has compacted its history."""
        node = self.new[0]
        with self.writing():
            self.stored(self.writer.next_write().revision, *self.nodes)
            deleted = json.loads(node.ctl("del", "--prefix", "scene/", "-w", "json"))
            revision = deleted["header"]["revision"]
            self.stored(revision, *self.nodes)
            node.ctl("compact", str(revision))
            before = f"--revision={revision - 1}"
            command(node, "keys", "restore", "--prefix=scene/", before, "--yes")
        self.ring.check(*self.nodes)

    @step
    def all_go_back(self) -> None:
        """The last release runs on this one's data, and restores the backups."""
        with self.writing():
            command(self.new[0], "snapshot", "save")
            for node in self.new:
                self.assertEqual(node.stop(), 0)
                install(node, PREVIOUS)
                command(node, "config", "check")
                node.start()
                self.await_version(node, PREVIOUS_VERSION)
        self.stored(self.writer.writes[-1].revision, *self.nodes)
        command(self.old, "snapshot", "verify", "--drill")
        command(self.old, "snapshot", "verify", self.first_snapshot)
