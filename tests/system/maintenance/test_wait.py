"""``e2d wait`` on real nodes, and the handover that it guards."""

from __future__ import annotations

import os
import shlex
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, generate_private_key
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.harness.clouds.lifecycle import run_lifecycle
from tests.harness.monitoring.hooks import appending_to, events_in
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.conditions import (
    WaitTestCase,
    fails,
    holds,
    with_socket,
    words,
)
from tests.harness.snapshots.restores import command, lose, newest_version, start
from tests.harness.snapshots.steady_writes import SteadyWriter, WatchedStore
from tests.harness.stores.s3_proxy import hang, only_for, refuse
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long, scaled


def terminate(node):
    """Run the script of a terminating instance, and stop the node when that does."""
    functions = f"""
    target() {{ echo Terminated; }}
    e2d() {{ command {shlex.join(node.program)} "$@" -c {node.config}; }}
    """
    environment = {**node.environment(), "DATA_DIR": str(node.data)}
    run_lifecycle(node.root, functions, environment)
    assert node.stop() == 0


class SingleNodeTests(WaitTestCase):
    """One node."""

    timeout = 600

    def single(self, **snapshot):
        """A node that was not started, and takes only its first snapshot."""
        snapshot = {**self.directory(), "interval": "1h", **snapshot}
        cluster = self.backed_up(
            requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        return cluster.add("n1")

    def test_conditions(self):
        """A wait begins before the daemon, and ends when the store has the write."""
        node = self.single()
        waiting = self.spawn(node, *words(node, "serving", scaled(60)))
        node.start()
        self.assertEqual(waiting.wait(), 0)
        node.ctl("put", "key", "value")
        holds(node, "backed-up")
        before = newest_version(node)
        node.ctl("user", "add", "app:secret")
        holds(node, "backed-up")
        self.assertNotEqual(newest_version(node), before)
        fails(node, "safe-to-stop", "majority")
        refused = node.run(*words(node, "safe-to-stop", scaled(60)), "--reserve")
        self.assertEqual((refused.code, "one node" in refused.err), (1, True))
        command(node, "wait", "--for", "serving", "--reserve", code=2)
        self.assertNotIn("asks to", node.log())

    @long
    def test_without_change_log(self):
        """Only a snapshot counts, and a restart of the daemon keeps the goal."""
        node = self.single(continuous={"enabled": False})
        node.serve()
        command(node, "snapshot", "save")
        holds(node, "backed-up")
        node.ctl("put", "key", "value")
        waiting = self.spawn(node, *words(node, "backed-up", scaled(90)))
        self.assertIn("revision", waiting.stdout.readline())
        waiting.send_signal(signal.SIGSTOP)
        command(node, "snapshot", "save")
        node.ctl("put", "key", "later")
        node.kill()
        waiting.send_signal(signal.SIGCONT)
        node.start()
        self.assertEqual(waiting.wait(), 0)

    @long
    def test_public_keys(self):
        """A node that cannot read its backups still knows how far they go."""
        key = Path(self.mktemp()).absolute()
        public = generate_private_key(SECP256R1()).public_key()
        key.write_bytes(
            public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        )
        node = self.single(encryption=True, keyFiles=[str(key)])
        node.serve()
        node.ctl("put", "key", "value")
        holds(node, "backed-up")

    @long
    def test_restored_meanwhile(self):
        """The higher revisions of a restored cluster do not count."""
        node = self.single(continuous={"enabled": False})
        node.start()
        holds(node, "serving")
        command(node, "snapshot", "save")
        node.ctl("put", "key", "value")
        waiting = self.spawn(node, *words(node, "backed-up", scaled(120)))
        self.assertIn("revision", waiting.stdout.readline())
        waiting.send_signal(signal.SIGSTOP)
        command(node, "snapshot", "restore", newest_version(node), "--yes")
        waiting.send_signal(signal.SIGCONT)
        self.assertEqual(waiting.wait(), 1)
        self.assertIn("restored", waiting.stdout.read())

    @long
    def test_unusable_daemons(self):
        """A daemon that is absent, hangs or has no store gives no yes."""
        node = self.cluster(requiredClusterSize=1, discovery=None).add("n1")
        fails(node, "serving", "not running")
        node.serve()
        done = command(node, "wait", "--for", "backed-up", code=2)
        self.assertIn("snapshot.file", done.err)
        node.send(signal.SIGSTOP)
        fails(node, "serving", "not answered")
        node.send(signal.SIGCONT)


@long
class AgentTests(AgentTestCase):
    """Backup agents."""

    def agent(self, member, **keys):
        """An agent with ``api.socket``."""
        return with_socket(super().agent(member, **keys))

    def test_backed_up(self):
        """The writer and a standby both know it, and refuse the other conditions."""
        for agent in self.guarded(*self.plain(size=2)):
            self.put("key", "value")
            holds(agent, "backed-up")
            command(agent, "wait", "--for", "safe-to-stop", code=2)
            command(agent, "wait", "--for", "safe-to-stop", "--reserve", code=2)


@long
class ClusterTests(WaitTestCase):
    """Three members, and new nodes."""

    timeout = 1200

    def test_another_has_stopped(self):
        """The last turn does not count, however rare turns are."""
        cluster = self.backed_up(healthCheckInterval="30s")
        cluster.found()
        first, second = cluster.followers()
        holds(first, "safe-to-stop")
        os.kill(second.etcd_pid(), signal.SIGSTOP)
        fails(first, "safe-to-stop", "majority")
        second.crash()
        fails(first, "safe-to-stop", "majority")

    def test_broken_nodes(self):
        """A new node counts only if it could replace a member."""
        cluster = self.backed_up(tls=self.tls())
        first, *_ = cluster.found()
        other_line = first.root / "other-etcd"
        other_line.write_text("#!/bin/sh\necho etcd Version: 3.4.37\n")
        other_line.chmod(0o755)
        faults = {
            "/missing": {"etcd": {"binary": "/missing"}},
            "3.4.37": {"etcd": {"binary": str(other_line)}},
            "flags": {"etcd": {"extraArgs": {"no-such-flag": "1"}}},
            "no member": self.tls().keys(),
            "no member with": {"cluster": {"name": "other"}},
            "snapshot.file": {"snapshot": None},
        }
        for number, (word, keys) in enumerate(faults.items()):
            node = cluster.add(f"broken{number}")
            node.configure(**keys)
            node.start()
            fails(node, "joined", word)
            node.stop()
        node = cluster.add("n4")
        with socket.create_server(("127.0.0.1", node.places.peer)):
            node.start()
            fails(node, "joined", "in use")
        holds(node, "joined")
        holds(node, "safe-to-stop")
        command(first, "pause")
        until("n4 hears", lambda: node.status()["cluster"]["paused_nodes"])
        fails(node, "joined", "paused")

    def test_hanging_store(self):
        """A store that hangs gives no yes, and does not prevent a handover."""
        cluster = self.backed_up(snapshot=self.bucket())
        cluster.variables.update(CREDENTIALS)
        nodes = cluster.prepare(3)
        new = cluster.add("n4", nodes[0].places)
        store = WatchedStore([*nodes, new])
        self.addCleanup(store.close)
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        holds(nodes[0], "backed-up")
        store.faults = dict.fromkeys([*nodes, new], hang)
        cluster.write(nodes[0])
        fails(nodes[0], "backed-up", "store")
        new.start()
        fails(new, "joined", "store")
        terminate(cluster.leader())
        holds(new, "serving")
        cluster.check(new)

    def test_unproved_nodes(self):
        """A node does not count if it cannot upload, or behind a hung learner."""
        cluster = self.backed_up(snapshot=self.bucket(), membership={"spares": 1})
        cluster.variables.update(CREDENTIALS)
        cluster.found()
        learner = cluster.add("n4")
        store = WatchedStore([learner])
        self.addCleanup(store.close)
        store.faults[learner] = only_for("?uploads", refuse(403, "AccessDenied"))
        learner.start()
        fails(learner, "joined", "cannot write")
        store.faults.clear()
        holds(learner, "joined")
        empty = cluster.add("n5")
        empty.start()
        holds(empty, "joined")
        os.kill(learner.etcd_pid(), signal.SIGSTOP)
        fails(empty, "joined", "not caught up")
        learner.crash()

    def hand_over(self, **keys):
        """End the leader and then the writer of the backups, under a writer."""
        log = Path(self.mktemp()).absolute()
        snapshot = {**self.directory(), "interval": "1h"}
        hooks = [{"command": appending_to(log)}]
        cluster = self.backed_up(tls=self.tls(), snapshot=snapshot, hooks=hooks, **keys)
        nodes = cluster.found()
        new = [cluster.add("n4"), cluster.add("n5")]
        writer = SteadyWriter.to([*nodes, *new])
        with writer.writing():
            for successor in new:
                old = cluster.leader()
                holds(old, "backed-up")
                if successor is new[1]:
                    old = cluster[old.status()["snapshots"]["changes"]["writer"]]
                successor.start()
                holds(successor, "joined")
                terminate(old)
                holds(successor, "serving")
                holds(successor, "backed-up")
            written = {write.key for write in writer.writes}
            self.assertEqual(written - writer.keys(), set())
        cluster.check_logs()
        usual = {
            "endpoints-changed",
            "leader-changed",
            "member-added",
            "member-removed",
        }
        self.assertEqual([e for e in events_in(log) if e["event"] not in usual], [])

    def test_handover(self):
        """A handover to an empty node loses nothing, and raises no alarm."""
        self.hand_over()

    def test_handover_to_learner(self):
        """A handover to a spare learner loses nothing, and raises no alarm."""
        self.hand_over(membership={"spares": 1})

    def test_all_end_at_once(self):
        """Three terminating members are replaced one after the other."""
        cluster = self.backed_up()
        old = cluster.found()
        cluster.write(old[0])
        new = [cluster.add(name) for name in ("n4", "n5", "n6")]
        start(*new)
        with ThreadPoolExecutor() as pool:
            list(pool.map(terminate, old))
        cluster.await_voters("n4", "n5", "n6")
        cluster.check(*new)
        cluster.check_logs()

    def test_request_in_backup(self):
        """An open request keeps its member from stopping, but not after a restore."""
        cluster = self.backed_up()
        nodes = cluster.found()
        cluster.write(nodes[0])
        for node in nodes:
            command(node, "member", "replace", node.name, "--yes")
        fails(nodes[2], "safe-to-stop", "replaced")
        holds(nodes[1], "backed-up")
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        for node in nodes:
            holds(node, "safe-to-stop")
