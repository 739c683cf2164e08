"""
The ordinary life of a node: its backups, its data directory and its certificates.

All three are the real code on one clock. etcd and the stores are in memory, and the
files are on disk. `Years` takes the loop's steps; `ring_years` has real loops do so.
"""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path
from random import Random

from attrs import evolve, field, frozen

from e2d.archive.names import SnapshotName
from e2d.cluster.etcd_keys import PREFIX, RANGE_END
from e2d.config.quantities import DAY
from e2d.etcd.certs.pem_files import read_certificates
from e2d.etcd.certs.renewer import CertificateRenewer
from e2d.etcd.client.certificates import examine_certificates
from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.interfaces import DataDirectoryError
from e2d.model import HoldsMember, MemberID
from e2d.pki.certificates import names_of
from e2d.pki.issuing import certificate_pem, make_authority
from e2d.pki.keys import KEY_TYPES, key_pem
from e2d.status.document import status_of
from e2d.status.json_form import to_json
from simulation.backups.days import FEW_BACKUPS, Days
from simulation.backups.moves import MOVES
from simulation.backups.product import Disk, Parts, configured
from simulation.backups.questions import result_of
from simulation.backups.world import date_of
from simulation.cluster.daemon import Host
from simulation.contracts.data_directory import JOINING
from simulation.contracts.restored_data import PROPOSAL
from simulation.recovery.run import RecoveryRun
from simulation.swim.simulation import PropertyViolated
from tests.etcd.on_disk import at_once
from tests.etcd.written_logs import WrittenLog
from tests.harness.monitoring.trends import Sample

CA_DAYS = 3650
"""As from ``e2d init``."""

MONTH_DAYS = 30
MONTHS = 61
QUIET_MONTHS = (7, 8, 12)
RESTORE_MONTHS = range(5, MONTHS, 6)
RING_RESTORE_MONTHS = RESTORE_MONTHS[::2]

BOUNDS = {
    # Twice the five hours that are kept, also of the generation before a restore. The
    # hour of an outage or a restore may have several objects.
    "log objects": 20,
    # Three daily ones, the log's base and its next base, and the heartbeat's.
    "snapshots of a generation": 6,
    "other objects of a generation": 2,  # a heartbeat and a claim
    "data files": 10,
    "data bytes": 10_000,
    "certificate files": 11,  # four pairs, and three previous certificates
    "certificate names": 7,
    "status bytes": 1500,
    "bytes in etcd": 1500,
    "timers": 12,
}
"""
What may exist at any time.

Two things are never deleted, so they are counted for each event: the snapshots of a
generation that a restore has replaced, and the data that was set aside.
"""


@frozen(kw_only=True)
class NodeParts:
    """What is tested. A mutant has a changed copy of one."""

    backups: Parts = field(factory=Parts)
    directory: type[DataDirectory] = DataDirectory
    renewer: type[CertificateRenewer] = CertificateRenewer


class Years:
    """
    A node with daily writes, quiet months, monthly outages, new addresses and restores.

    :param lock: that of ``home / "data"``, acquired already.
    """

    def __init__(self, parts: NodeParts, home: Path, lock: DataDirectoryLock) -> None:
        self._days = Days(parts.backups, FEW_BACKUPS)
        self._world = self._days.world
        self._data, self._pki = home / "data", home / "pki"
        self._moved_aside = 0
        self._directory = parts.directory(
            run_in_pool=at_once,
            path=str(self._data),
            state_directory=None,
            nonce=os.urandom,
            utc_now=self._now,
            lock=lock,
        )
        self._make_ca()
        self._tls = configured(f"caCert: {self._pki}/ca.crt\ncaKey: {self._pki}/ca.key")
        self._renewer = parts.renewer(
            clock=self._world.clock,
            configuration=self._tls,
            run_in_pool=at_once,
            utc_now=self._now,
            addresses=self._addresses,
        )
        self._join()

    def live(self) -> None:
        """
        Let five years pass.

        :raises PropertyViolated: ``person`` if one is needed, ``loss``, or a name of
            `BOUNDS`.
        """
        for month in range(MONTHS):
            for day in range(MONTH_DAYS):
                self._days.pass_day(() if month % 12 + 1 in QUIET_MONTHS else [9])
                if day % 3 == 2:
                    self._days.copy()
                    self._renewer.renew()
                if day == 14:
                    self._check()
                self._fail_on(
                    "person", *self._days.problems(), *map(str, self._renewer.warnings)
                )
            try:
                self._outage()
                if month in RESTORE_MONTHS:
                    self._restore()
            except DataDirectoryError as error:
                self._fail_on("person", error)

    def first_certificate_warning(self) -> tuple[int, list[str]]:
        """Let only the certificates age; return the day of a warning, and its files."""
        self._world.lose(self._world.clusters[0])
        while not (findings := examine_certificates(self._tls, self._now())):
            self._fail_on("person", *map(str, self._renewer.warnings))
            self._world.wait(7 * DAY)
            self._renewer.renew()
        return int(self._world.now / DAY), [Path(each.path).name for each in findings]

    def _now(self) -> datetime:
        return date_of(self._world.now)

    def _make_ca(self) -> None:
        ca = make_authority(KEY_TYPES["p256"](), timedelta(CA_DAYS), self._now())
        self._pki.mkdir()
        (self._pki / "ca.crt").write_bytes(certificate_pem(ca.certificate))
        (self._pki / "ca.key").touch(0o600)
        (self._pki / "ca.key").write_bytes(key_pem(ca.key))

    def _addresses(self) -> list[str]:
        """A new IPv6 privacy address comes each week, and lasts for two."""
        week = self._days.day // 7
        return ["10.0.0.9", f"2001:db8::{week + 1:x}", f"2001:db8::{week + 2:x}"]

    def _outage(self) -> None:
        """The node is away for so long that it has to join as a new member."""
        cluster = self._world.clusters[0]
        cluster.process.kill()
        cluster.daemon.stop()
        self._world.wait(2 * 3600)
        result_of(self._directory.check_can_set_aside())
        result_of(self._directory.set_aside("removed"))
        self._moved_aside += 1
        self._join()
        cluster.life.become(cluster.life.state.started())
        self._world.start_writer(cluster, Disk(cluster.disk.identity))
        self._world.wait(3)

    def _join(self) -> None:
        ids = {
            "member_id": MemberID(self._moved_aside + 1),
            "cluster_id": self._world.clusters[0].life.cluster_id,
        }
        result_of(self._directory.record_joining(evolve(JOINING, **ids)))
        WrittenLog(**ids).entry(1, 1).write(self._data / "member/wal")
        result_of(self._directory.record_member(HoldsMember(name=None, **ids)))

    def _restore(self) -> None:
        world = self._world
        before = world.clusters[0].life
        story = MOVES["restore"][1](world, Random(self._days.day))
        life = world.clusters[0].life
        if life is before or life.state.keys[b"key"] != before.state.keys[b"key"]:
            self._fail_on("loss", story)
        self._moved_aside += 1
        result_of(self._directory.check_can_set_aside())
        log = WrittenLog(self._moved_aside + 1, life.cluster_id).entry(1, 1)
        log.write(self._data / "e2d/restoring/member/wal")
        proposal = evolve(PROPOSAL, cluster_id=life.cluster_id)
        assert result_of(self._directory.install_restored(proposal))
        world.wait(3)

    def _check(self) -> None:
        for name, value in self._figures():
            if value > BOUNDS[name]:
                self._fail_on(name, f"{value} instead of at most {BOUNDS[name]}")
        self._fail_on("loss", *self._days.losses())
        copies = len(list(self._data.glob("e2d/aside/*/member/wal/*.wal")))
        if copies != self._moved_aside:
            self._fail_on("loss", f"{copies} of {self._moved_aside} copies are aside")
        self._fail_on("person", *examine_certificates(self._tls, self._now()))
        for names in self._certified_names():
            self._fail_on("person", *set(self._addresses()).difference(names))

    def _certified_names(self) -> Iterator[tuple[str, ...]]:
        for kind in ("peer", "server"):
            yield names_of(read_certificates(f"{self._pki}/{kind}.crt")[0])

    def _figures(self) -> Iterator[tuple[str, float]]:
        for store, content in self._days.stores.items():
            log = self._days.log(store)
            names = (SnapshotName.parse(name.removesuffix(".snap")) for name in content)
            snapshots = Counter(name.folder for name in names if name)
            others = len(content) - len(log) - 2 * snapshots.total()
            yield "log objects", len(log)
            yield "snapshots of a generation", max(snapshots.values())
            yield "other objects of a generation", others / len(self._world.lives)
        aside = self._data / "e2d/aside"
        files = [
            path
            for path in self._data.rglob("*")
            if path.is_file() and not path.is_relative_to(aside)
        ]
        yield "data files", len(files)
        yield "data bytes", sum(path.stat().st_size for path in files)
        yield "certificate files", len(list(self._pki.iterdir()))
        yield "certificate names", max(map(len, self._certified_names()))
        cluster = self._world.clusters[0]
        yield "status bytes", len(json.dumps(to_json(cluster.daemon.report())))
        items = cluster.life.state.keys.values()
        yield "bytes in etcd", sum(len(item.value) for item in items)
        yield "timers", len(self._world.clock.getDelayedCalls())

    def _fail_on(self, kind: str, *problems: object) -> None:
        if problems:
            raise PropertyViolated(kind, f"day {self._days.day}: {problems[0]}")


def _member_count(host: Host) -> int | None:
    members = host.daemon.loop.last_situation().observation.members
    return None if members is None else len(members)


def ring_years(samples: list[Sample], run: RecoveryRun) -> None:
    """
    Let three real loops go through the outages and restores, and sample each month.

    Each month a node is away until it is removed, and returns at a new address. Only
    the wall clocks count the time in between.
    """
    simulation, hosts = run.simulation, run.form()
    for month in range(MONTHS):
        for host in hosts:
            host.wall += MONTH_DAYS * DAY
        away = hosts[1 + month % 2]  # the first daemon is never restarted
        run.switch_off([away])
        run.until(lambda: _member_count(hosts[0]) == 2)
        simulation.move(away)
        run.switch_on([away])
        run.until(run.is_whole)
        if month in RING_RESTORE_MONTHS:
            run.restore(hosts[0])
            run.until(lambda: not run.is_whole(), None)
            run.until(run.is_whole)
        run.until(lambda: not any(host.daemon.view.report().warnings for host in hosts))
        status = to_json(status_of(hosts[0].daemon.view.report()))
        store = hosts[0].machine.process.node.replica.store
        keys = store.page(PREFIX, RANGE_END, 1000, None).items
        disks = [host.machine.mount.disk for host in hosts]
        samples.append(
            {
                "month": month,
                "status bytes": len(json.dumps(status)),
                "bytes in etcd": sum(len(item.value) for item in keys),
                "record bytes": max(len(repr(disk.recovery)) for disk in disks),
                "timers": len(hosts[0].daemon.clock.getDelayedCalls()),
                "copies": sum(len(disk.aside) for disk in disks),
            }
        )
