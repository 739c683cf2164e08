"""Tests of `e2d.tap`: what the daemon makes of a configuration."""

from __future__ import annotations

import atexit
import io
import os
import sys
from base64 import b64encode
from collections.abc import Callable

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.policy import Policy
from e2d.config import load
from e2d.config.writing import shared_settings
from e2d.interfaces import ConfigurationRefused
from e2d.model import NodeKeys, name_key
from e2d.model.maintenance import DefragMode
from e2d.tap import Options, loading
from e2d.tap.configuration import (
    policy_of,
    with_reloadable_changes,
    with_ring_keys,
)
from e2d.tap.daemon import Daemon
from simulation.network.reactor import MemoryDaemonReactor
from tests.tap.samples import HOST, configured

LOOPBACK = "clientAddr: 127.0.0.1:2379\npeerAddr: 127.0.0.1:2380\n"
"""For files that are loaded on the real host, which may have no other address."""


def sealed(*keys: bytes) -> str:
    """The part of a configuration that has these keys."""
    return f"gossip: {{keys: {[b64encode(key).decode() for key in keys]}}}"


ALONE = Policy(
    required_size=1,
    peer_url="http://10.0.0.9:2380",
    rare_snapshots=True,
)
"""What is decided by where only ``insecure`` is configured."""


class PolicyTests(SynchronousTestCase):
    """What a configuration means for decisions."""

    def test_a_node_alone(self) -> None:
        """Nothing configured: one member, nobody to listen to, no store."""
        newest = configured("apiVersion: e2d.crit.sh/v1beta1")
        local = evolve(ALONE, peer_url="http://127.0.0.1:2380", stays_local=True)
        self.assertEqual(policy_of(newest), local)

    def test_an_old_file(self) -> None:
        """One patience however a member was stopped, and a vote from the start."""
        old = configured("evictAfter: 7m\ninsecure: true")
        self.assertEqual(
            policy_of(old),
            evolve(
                ALONE,
                rare_snapshots=False,
                evict_after=420.0,
                keep_seat=420.0,
                joins_as_learner=False,
                starts_unencrypted=True,
                defrag=DefragMode.OFF,
                repairs_no_space=False,
            ),
        )

    def test_seeds_and_stores_are_told(self) -> None:
        """What may know better than an empty disk is part of the policy."""
        policy = policy_of(
            configured(
                "apiVersion: e2d.crit.sh/v1beta1\n"
                "insecure: true\n"
                "discovery: {initialPeers: ['10.0.0.1:7980']}\n"
                "snapshot: {file: 'file:///backup/'}\n"
                "recovery: {requireSnapshot: true, observe: true}\n"
            )
        )
        self.assertEqual(
            policy,
            evolve(
                ALONE,
                discovery_keys=("discovery.initialPeers",),
                store=policy.store,
                store_id=policy.store_id,
                encryption_is_unset=True,
                require_snapshot=True,
                starts_paused=True,
            ),
        )

    def test_other_store(self) -> None:
        """Nodes that would ask different stores whether a cluster is new can tell."""
        marks = [
            policy_of(configured(f"snapshot: {{file: '{url}'}}")).store
            for url in ("s3://a/b/", "s3://a/b/", "s3://a/c/")
        ]
        self.assertEqual(marks[0], marks[1])
        self.assertNotEqual(marks[0], marks[2])
        self.assertNotIn(marks[0], {None, "snapshot.file"})

    def test_how_members_come_and_go(self) -> None:
        """Each setting of it is one of the policy, and none is forgotten."""
        policy = policy_of(
            configured(
                "apiVersion: e2d.crit.sh/v1beta1\n"
                "requiredClusterSize: 3\n"
                "insecure: true\n"
                "cluster: {name: blue}\n"
                "evictAfter: 7m\n"
                "discovery: {bootstrapTimeout: 40m, initialPeers: ['10.0.0.1:7980']}\n"
                "membership: {keepSeat: 2h, onEviction: exit, learners: false,"
                " spares: 1}\n"
            )
        )
        self.assertEqual(
            policy,
            evolve(
                ALONE,
                required_size=3,
                cluster_name="blue",
                discovery_keys=("discovery.initialPeers",),
                bootstrap_timeout=2400.0,
                evict_after=420.0,
                keep_seat=7200.0,
                exit_when_removed=True,
                joins_as_learner=False,
                spares=1,
            ),
        )

    def test_numbered(self) -> None:
        """Only a name that is made of the host's gives the nodes ordinals."""
        named = configured("apiVersion: e2d.crit.sh/v1beta1\nadvertise: db-1.shop\n")
        self.assertEqual(policy_of(named).numbered_urls, ())
        policy = policy_of(evolve(named, advertise="{host}.shop"))
        self.assertEqual(policy.numbered_urls[0], "http://db-0.shop:2380")

    def test_discovery_that_is_not_asked(self) -> None:
        """Who cannot be asked may know better than an empty disk, too."""
        policy = policy_of(
            load("discovery: {type: dns}", source="", host=HOST).configuration
        )
        self.assertEqual(policy.unsupported_discovery, ("discovery.type dns",))
        self.assertEqual(policy.discovery_keys, ())

    def test_a_ring_with_originals(self) -> None:
        """With them some things are not done."""
        made = configured("gossip: {compat: original, insecure: true}")
        self.assertTrue(policy_of(made).allows_originals)
        # Else it would wait for ever to hear whether there are any.
        self.assertTrue(made.gossip_ring.enabled)


class ReloadTests(SynchronousTestCase):
    """What a running daemon takes of a changed file."""

    def test_how_etcd_is_started(self) -> None:
        """Etcd's settings are taken, for its next start; and who logs in to it."""
        running = configured("{}")
        fresh = configured(
            "etcd: {quotaBackendBytes: 4Gi, auth: {user: root, password: x}}\n"
            "metrics: {addr: ':4001'}"
        )
        self.assertEqual(with_reloadable_changes(running, fresh), fresh)

    def test_nothing_that_e2d_itself_depends_on(self) -> None:
        """Where things are and listen needs a restart of e2d."""
        running = configured("{}")
        fresh = configured("dataDir: elsewhere\nclientAddr: 10.0.0.1:2399")
        self.assertEqual(with_reloadable_changes(running, fresh), running)

    def test_observe(self) -> None:
        """Adding it needs a restart, removing it does not, and nodes may differ."""
        without, paused = configured("{}"), configured("recovery: {observe: true}")
        self.assertEqual(with_reloadable_changes(paused, without), without)
        self.assertEqual(with_reloadable_changes(paused, paused), paused)
        self.assertEqual(with_reloadable_changes(without, paused), without)
        self.assertEqual(shared_settings(paused), shared_settings(without))

    def test_seeds(self) -> None:
        """They can be replaced. The first one, and having none, need a restart."""
        none, old, new = (
            configured(f"discovery: {{initialPeers: [{each}]}}")
            for each in ("", "10.0.0.1", "10.0.0.2, 10.0.0.3")
        )
        self.assertEqual(with_reloadable_changes(old, new), new)
        self.assertEqual(with_reloadable_changes(old, none), old)
        self.assertEqual(with_reloadable_changes(none, new), none)

    def test_seeds_beside_a_restart(self) -> None:
        """They wait for it: a provider or store may be meant to replace the old."""
        old = configured("discovery: {initialPeers: [10.0.0.1]}")
        alone = "discovery: {initialPeers: [10.0.0.9]"
        provider = configured(f"{alone}, type: dns, name: etcd.test}}")
        store = configured(f"{alone}}}\nsnapshot: {{file: 'file:///backup/'}}")
        reloadable = configured(f"{alone}}}\ncompactionInterval: 7m")
        self.assertEqual(with_reloadable_changes(old, provider), old)
        self.assertEqual(with_reloadable_changes(old, store), old)
        self.assertEqual(
            with_reloadable_changes(old, reloadable).discovery, reloadable.discovery
        )

    def test_keys_that_the_ring_has(self) -> None:
        """A key that was rotated in and then written down needs no restart."""
        old, new, other = (bytes([number]) * 32 for number in (1, 2, 3))
        running = configured(sealed(old))
        held = NodeKeys(names=(name_key(new), name_key(old)))
        for keys in ((new,), (new, old)):
            fresh = configured(sealed(*keys))
            self.assertEqual(with_ring_keys(running, fresh, held), fresh)
        for keys in ((old,), (old, new), (new, other), (other,), ()):
            fresh = configured(sealed(*keys))
            self.assertEqual(with_ring_keys(running, fresh, held), running)
        self.assertEqual(
            with_ring_keys(running, configured(sealed(new)), None), running
        )


class RereadTests(SynchronousTestCase):
    """``e2d restart`` reads the file before it stops etcd."""

    def setUp(self) -> None:
        """A daemon that has begun with an ordinary file."""
        self.path = self.mktemp()
        self.write("overrideName: a")
        self.daemon = Daemon(MemoryDaemonReactor(), self.path)

    def write(self, text: str) -> None:
        """Somebody edits it."""
        with open(self.path, "w") as stream:
            stream.write(LOOPBACK + text)

    def test_what_it_cannot_apply(self) -> None:
        """That is returned, for who asked."""
        self.write("overrideName: b\netcd: {quotaBackendBytes: 4Gi}")
        self.assertEqual(self.daemon._reloader._reload_or_refuse(), ("overrideName",))

    def test_errors(self) -> None:
        """Nobody is interrupted for the sake of a file that cannot be taken."""
        self.write("evictAftr: 8m\nrequiredClusterSize: 2")
        refused = self.assertRaises(
            ConfigurationRefused, self.daemon._reloader._reload_or_refuse
        )
        self.assertIn("etcd was not restarted", str(refused))
        self.assertIn("`evictAftr`", str(refused))
        self.assertIn("and 1 more: `e2d config check`", str(refused))

    def test_unreadable_password(self) -> None:
        """A new login that cannot work is refused."""
        self.write("etcd: {auth: {rootPasswordFile: /nowhere/password}}")
        reload = self.daemon._reloader._reload_or_refuse
        refused = self.assertRaises(ConfigurationRefused, reload)
        self.assertIn("/nowhere/password could not be read", str(refused))

    def test_gone(self) -> None:
        """A file that is gone is no wish for the defaults."""
        os.unlink(self.path)
        refused = self.assertRaises(
            ConfigurationRefused, self.daemon._reloader._reload_or_refuse
        )
        self.assertIn("no such file", str(refused))


class EndTests(SynchronousTestCase):
    """``membership.onEviction: exit``: the daemon ends by itself, and it shows."""

    def setUp(self) -> None:
        """A daemon that has not begun, in a process that is not to end."""
        self.at_exit: list[Callable[[], None]] = []
        self.codes: list[int] = []
        self.patch(atexit, "register", self.at_exit.append)
        self.patch(os, "_exit", self.codes.append)
        self.reactor = MemoryDaemonReactor()
        path = self.mktemp()
        with open(path, "w") as stream:
            stream.write(LOOPBACK)
        self.daemon = Daemon(self.reactor, path)

    def test_end(self) -> None:
        """It stops as on a signal, and its process ends with 1 all the same."""
        self.daemon.stop_with_failure("this member was removed")
        self.assertTrue(self.reactor.hasStopped)
        self.assertEqual(self.codes, [])
        (leave,) = self.at_exit
        leave()
        self.assertEqual(self.codes, [1])

    def test_end_again(self) -> None:
        """Each turn of the loop says so until it is over: it counts once."""
        self.daemon.stop_with_failure("this member was removed")
        self.daemon.stop_with_failure("this member was removed")
        self.assertEqual(len(self.at_exit), 1)


class UsageTests(SynchronousTestCase):
    """Wrong usage and wrong files end with 2 and a line each."""

    def setUp(self) -> None:
        """Catch what a person would read."""
        self.read = io.StringIO()
        self.patch(sys, "stderr", self.read)

    def test_an_unknown_option_of_twistd(self) -> None:
        """One line, not twistd's whole help, and exit code 2."""
        stop = self.assertRaises(SystemExit, Options().parseOptions, ["--confg", "x"])
        self.assertEqual(stop.code, 2)
        self.assertEqual(self.read.getvalue().count("\n"), 1)

    def test_two_files(self) -> None:
        """Neither is dropped silently. The same file may be named twice."""
        Options().parseOptions(["-c", "a", "--config=a"])
        self.assertEqual(self.read.getvalue(), "")
        Options().parseOptions(["-ca", "-cb"])
        self.assertIn("--config", self.read.getvalue())

    def test_every_problem_of_a_file(self) -> None:
        """Each problem has its line, then the count, where there are several."""
        path = self.mktemp()
        with open(path, "w") as stream:
            stream.write(LOOPBACK + "dataDirr: x\nrequiredClusterSize: 2\n")
        stop = self.assertRaises(SystemExit, loading.load, path, {})
        self.assertEqual(stop.code, 2)
        lines = self.read.getvalue().splitlines()
        self.assertEqual(len(lines), 3)
        self.assertEqual(lines[2], "e2d: 2 errors in the configuration")

    def test_a_missing_file(self) -> None:
        """A file that was named and is not there is an error, not a default."""
        stop = self.assertRaises(SystemExit, loading.load, "/nowhere/config.yaml", {})
        self.assertEqual(stop.code, 2)
        self.assertEqual(
            self.read.getvalue(), "e2d: /nowhere/config.yaml: there is no such file\n"
        )

    def test_a_late_file(self) -> None:
        """Under systemd, the exit code for a missing file leads to another start."""
        self.patch(os, "environ", {"NOTIFY_SOCKET": "/nowhere/notify"})
        stop = self.assertRaises(SystemExit, loading.load, "/nowhere/config.yaml", {})
        self.assertEqual(stop.code, 1)
