"""A simulated cluster that has to keep its identity."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from attrs import define

from twisted.internet.defer import Deferred

from e2d.archive.names import ClusterFolder
from e2d.cluster import etcd_keys as keys
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.cluster.peers import own_lineage
from e2d.interfaces import IEtcdClient
from simulation.recovery.run import RecoveryRun

SETTLED = 40.0
"""Seconds in which every node has had several turns, and a snapshot was due."""


@define
class Damaged:
    """A cluster, and the identity that it is to keep."""

    run: RecoveryRun
    own: ClusterFolder

    @classmethod
    def restored(cls, run: RecoveryRun) -> Damaged:
        """A cluster in generation 2: one node has restored it, the others joined."""
        run.replace(run.form())
        run.until(lambda: len(run.checks.opened) > 1 and run.is_whole())
        run.simulation.run(10.0)
        assert run.store is not None
        own = run.store.backups()[-1].folder
        assert own.generation == 2
        return cls(run, own)

    @property
    def client(self) -> IEtcdClient:
        """A user's client."""
        return self.run.simulation.world.client(self.run.hosts[0].name)

    def done[T](self, call: Coroutine[Any, Any, T]) -> T:
        """Wait for the answer of etcd."""
        answers: list[T] = []
        Deferred.fromCoroutine(call).addCallback(answers.append)
        self.run.until(lambda: answers, None)
        return answers[0]

    def put(self, key: bytes, value: bytes) -> None:
        """Overwrite a key."""
        self.done(self.client.put(key, value, None))

    def delete_all(self) -> None:
        """Delete all keys of e2d."""
        self.done(self.client.delete(keys.PREFIX, keys.RANGE_END))

    def expect(self, what: str, found: object, wanted: object) -> None:
        """End the run unless they are equal."""
        if found != wanted:
            self.run.checks.violated("identity", f"{what}: {found!r}, not {wanted!r}")

    def expect_kept(self) -> None:
        """The key comes back and stays, all disks agree, and backups go on."""
        run, own = self.run, self.own
        assert run.store is not None
        before = run.store.backups()
        run.simulation.run(SETTLED)
        found = self.done(self.client.get(LINEAGE))
        wanted = encode_lineage(own.lineage, own.generation)
        self.expect("the key", found and found.value, wanted)
        self.put(b"user", b"written")
        run.simulation.run(SETTLED)
        self.expect("the key later", self.done(self.client.get(LINEAGE)), found)
        for host in run.hosts:
            self.expect(host.name, host.machine.mount.disk.identity, own)
        new = {each.folder for each in run.store.backups() if each not in before}
        self.expect("the folders of new backups", new, {own})
        lineages = {
            name.partition("/")[0] for name in run.store.listing() if "/" in name
        }
        self.expect("the lineages in the store", lineages, {own.lineage})

    def watch_announcements(self) -> None:
        """From now on no node may take another lineage for its own."""

        def look() -> None:
            for host in self.run.hosts:
                last = host.daemon and host.daemon.loop.last_situation()
                if last:
                    found = own_lineage(last.observation)
                    self.expect(host.name, found, self.own.lineage)

        self.run.simulation.watches.append(look)
