"""Watches the CA file, and takes this node's steps in a rotation of the CA."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from datetime import datetime
from functools import partial

from attrs import define, evolve, field

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice, Command, joined
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.trust.peer_names import refused_nodes
from e2d.cluster.trust.reloading import reload_warnings
from e2d.cluster.trust.rotation import Rotation, rotation_of
from e2d.etcd.certs.ca_directory import CADirectory, first_defect
from e2d.etcd.certs.pem_files import CertificateError, locked
from e2d.interfaces import (
    ClusterChangeRefused,
    ILoop,
    IRotationControl,
    KeyChangeRefused,
)
from e2d.model import Absent, ChildFailed, ChildState, HoldsMember, Serving
from e2d.model.codes import Code
from e2d.model.trust import CAFile, RotationOrder, Stage, TrustedCAs, TrustReport
from e2d.status.report import RotationReport
from e2d.status.warnings import StatusWarning, coded
from e2d.support.files import RunInPool
from e2d.support.services import PeriodicService

BUSY_SECONDS = 0.5
IDLE_SECONDS = 3.0

_UNKNOWN_CAS = (
    "etcd was started by an e2d that did not record which CAs it loaded, so a change"
    " of caCert will not be noticed"
)


@implementer(IRotationControl)
@define(eq=False, repr=False, kw_only=True)
class CARotator(PeriodicService):
    """
    Watches the CA file, and carries out this node's part of replacing the cluster's CA.

    It runs apart from the node's control loop, since the files may be on a network
    share that hangs.

    :param child: returns the state of etcd's process.
    :param started_with: returns the CAs that the running etcd trusts, if they are
        known.
    :param accept_keys: makes gossip accept the encryption keys that derive from the
        given CA keys.
    :param use_key: makes gossip encrypt with the key that derives from ``caKey``.
    """

    _files: CADirectory
    _run_in_pool: RunInPool
    _utc_now: Callable[[], datetime]
    _loop: ILoop
    _child: Callable[[], ChildState]
    _started_with: Callable[[], TrustedCAs | None]
    _accept_keys: Callable[[Sequence[bytes]], Awaitable[None]]
    _use_key: Callable[[], Awaitable[None]]
    _log: Logger = field(factory=Logger)
    _file: CAFile | None = field(default=None, init=False)
    _finished: bool = field(default=True, init=False)
    _inputs: object = field(default=None, init=False)
    _is_settled: bool = field(default=False, init=False)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)

    def ca_file(self) -> CAFile | None:
        """The CA file as it was last read; None before that."""
        file = self._file
        running = self._started_with()
        if file is None:
            return None
        situation = self._loop.last_situation()
        stage = file.report.stage
        is_down = isinstance(self._child(), Absent | ChildFailed)
        if (
            is_down
            and situation
            and not isinstance(situation.observation.data, HoldsMember | None)
        ):
            loaded = True  # it is no member, and a start reads the file
        elif running is None:
            # An etcd whose CAs are not known is restarted only for a rotation.
            loaded = self._finished or stage is None or not stage.trusts_both
        else:
            loaded = running == file.trusted
        # The file may have changed once more, before an etcd that has just started.
        defect = (
            file.defect
            if running == file.started_with
            else "e2d is still reading the new file"
        )
        return evolve(file, report=evolve(file.report, loaded=loaded), defect=defect)

    def report(self) -> RotationReport | None:
        """The status of the last CA rotation; None if there was none."""
        rotation = self._rotation()
        if rotation is None or rotation.own.order is None:
            return None
        return self._report(rotation, rotation.own.order)

    def _report(self, rotation: Rotation, order: RotationOrder) -> RotationReport:
        finished = self._finished and order == rotation.own.order
        waits = [] if finished or order != rotation.own.order else rotation.waits_for()
        return RotationReport(
            order=order.serial,
            old=order.old,
            new=order.new,
            step=order.goal.word,
            finished=finished,
            waits_for=tuple(waits),
            nodes=tuple(sorted(rotation.nodes)),
            ca_cert=self._files.ca_cert,
        )

    def warnings(self) -> Iterator[StatusWarning]:
        """Warn of an unfinished CA rotation, or a CA file that etcd has not loaded."""
        situation = self._loop.last_situation()
        report = self.report()
        if situation is not None:
            yield from coded(Code.CA_NOT_LOADED, *reload_warnings(situation))
        if isinstance(self._child(), Serving) and self._started_with() is None:
            remedy = Advice("run ", Command("e2d restart"), " once")
            yield StatusWarning(Code.CA_NOT_LOADED, _UNKNOWN_CAS, remedy=remedy)
        rotated = "the CA is being rotated: "
        if self._file is not None and (problem := self._file.report.problem):
            yield StatusWarning(Code.CA_ROTATION, Advice(rotated, problem))
        elif report is None or report.finished:
            return
        elif waits := joined("; ", report.waits_for[:3]):
            yield StatusWarning(Code.CA_ROTATION, rotated + waits)
        else:
            yield StatusWarning(
                Code.CA_STEP_DONE,
                f"{rotated}the step {report.step} is done",
                remedy=Advice(
                    "run ", Command("e2d certs rotate"), " to see the next step"
                ),
            )

    async def preview(self, goal: Stage) -> RotationReport:
        """
        Report what a request for a stage of the CA rotation would do; change nothing.
        """
        return self._report(*await self._decide(goal))

    async def order(self, goal: Stage, by: str) -> RotationReport:
        """Request that the cluster go to a stage of the CA rotation."""
        async with self._lock:
            rotation, order = await self._decide(goal)
            if order != rotation.own.order:
                await self._or_refuse(partial(self._files.adopt, order))
                self._log.info(
                    "{by} requested the stage {stage} of the CA rotation",
                    by=by,
                    stage=order.goal.word,
                )
                await self._refresh(None)
        self._repeater.wake()
        return self._report(self._rotation() or rotation, order)

    async def _decide(self, goal: Stage) -> tuple[Rotation, RotationOrder]:
        rotation = self._rotation()
        now = self._utc_now()
        new = None
        if rotation is None:
            raise ClusterChangeRefused(
                "e2d has only just started: try again in a few seconds"
            )
        if self._files.configuration.tls_stage.is_mixed:
            raise ClusterChangeRefused(
                "the CA cannot be rotated while certs.migration is set: finish the"
                " switch to TLS first"
            )
        standing = rotation.own.order
        if goal is Stage.TRUST and not (standing and standing.goal.trusts_both):
            new = await self._or_refuse(partial(self._files.next_ca, now))
        order = rotation.command(goal, new, int(now.timestamp() * 1000))
        if isinstance(order, RequestRefusal):
            raise ClusterChangeRefused(order.reason)
        if goal is Stage.OLD:
            await self._or_refuse(partial(self._files.check_way_back, order, now))
        return rotation, order

    def _rotation(self) -> Rotation | None:
        situation = self._loop.last_situation()
        file = self.ca_file()
        if situation is None or file is None:
            return None
        return rotation_of(situation, file.report)

    async def _on_disk[T](self, work: Callable[[], T]) -> T:
        def with_lock() -> T:
            with locked(self._files.ca_cert):
                return work()

        return await self._run_in_pool(with_lock)

    async def _or_refuse[T](self, work: Callable[[], T]) -> T:
        try:
            return await self._on_disk(work)
        except CertificateError as error:
            raise ClusterChangeRefused(str(error)) from None

    async def _turn(self) -> float:
        async with self._lock:
            problem = None
            try:
                await self._step()
            except (CertificateError, KeyChangeRefused) as error:
                problem = str(error)
            file = await self._refresh_if_changed(problem)
        return IDLE_SECONDS if self._finished and file.report.loaded else BUSY_SECONDS

    async def _step(self) -> None:
        if self._files.configuration.tls_stage.is_mixed:
            return  # gossip may be plain, so anybody could have sent an order
        rotation = self._rotation()
        order = None if rotation is None else rotation.newest_order()
        if rotation is None or order is None:
            return
        if order != rotation.own.order:
            await self._on_disk(partial(self._files.adopt, order))
        elif self._finished:
            return
        elif (stage := rotation.next_stage()) is not None:
            await self._on_disk(
                partial(self._files.enter, stage, order, self._utc_now())
            )
            self._log.info(
                "Rotation from the CA {old} to {new}: this node entered the stage"
                " {stage}",
                old=order.old,
                new=order.new,
                stage=stage.word,
            )
        elif not order.goal.trusts_both and not rotation.waits_for():
            await self._use_key()
            await self._on_disk(partial(self._files.finish, order))

    async def _refresh_if_changed(self, problem: str | None) -> CAFile:
        """
        Like `_refresh`, but do not parse the same certificates again while all is well.

        A result is kept once it has come twice: a file may have been half written.
        """
        before = self._file
        contents = await self._run_in_pool(self._files.contents)
        inputs = (contents, problem, self._started_with(), self._refuses_nodes())
        is_same = inputs == self._inputs
        if before is not None and is_same and self._is_settled:
            return before
        file = await self._refresh(problem)
        is_well = self._finished and not (file.examined or file.report.problem)
        self._is_settled = is_well and is_same and file == before
        self._inputs = inputs
        return file

    def _refuses_nodes(self) -> bool:
        situation = self._loop.last_situation()
        return situation is not None and bool(refused_nodes(situation))

    async def _refresh(self, problem: str | None) -> CAFile:
        """
        Complete the current stage of any CA rotation, then read the CA file's state.

        :param problem: an error that blocks the rotation on this node, to include in
            the result; None if there is none so far.
        """
        files = self._files
        order = None
        finished = True
        try:
            order, finished = await self._on_disk(files.record)
            await self._complete(None if finished else order)
        except (CertificateError, KeyChangeRefused) as error:
            problem = str(error)
        report = TrustReport(order=order, problem=problem)
        running = self._started_with()
        opens = self._refuses_nodes()
        file = await self._on_disk(partial(self._read, report, running, opens=opens))
        before = self._file
        self._file = file
        self._finished = finished
        if problem and (before is None or before.report.problem != problem):
            self._log.warn(
                "The CA rotation is blocked on this node: {problem}", problem=problem
            )
        if file != before:
            self._loop.wake()
        return file

    async def _complete(self, order: RotationOrder | None) -> None:
        files = self._files
        try:
            if order is not None:
                await self._on_disk(partial(files.prepare, order, self._utc_now()))
        finally:
            # Also without an order: a node that was down needs the next CA's gossip key
            # to learn of the order.
            await self._accept_keys(await self._on_disk(partial(files.ca_keys, order)))
        before = None if self._file is None else self._file.report.issuer
        if order and before not in {None, await self._on_disk(files.issuer)}:
            await self._use_key()

    def _read(
        self, report: TrustReport, running: TrustedCAs | None, *, opens: bool
    ) -> CAFile:
        files = self._files
        trusted = self._files.trusted()
        stage = None if report.order is None else files.stage(report.order)
        loaded = running == trusted if running else not (stage and stage.trusts_both)
        named = files.has_peer_name()
        examined = opens or not loaded
        other = not named and files.uses_other_name()
        report = evolve(report, named=named, uses_other_name=other)
        return CAFile(
            report=evolve(report, issuer=files.issuer(), stage=stage, loaded=loaded),
            trusted=trusted,
            started_with=running,
            defect=first_defect(files.configuration, self._utc_now())
            if examined
            else None,
            examined=examined,
        )
