"""The configuration that the daemon runs with, and the warnings about it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from math import inf
from sys import byteorder

from attrs import define, field

from twisted.internet.defer import CancelledError, Deferred, succeed

from e2d.config.configuration import Configuration
from e2d.config.loading import Loaded
from e2d.etcd.client.access import password_file_warnings
from e2d.interfaces import IDaemonReactor
from e2d.model.codes import Code, is_acknowledged
from e2d.status.warnings import StatusWarning, choices, coded
from e2d.support.exposure import exposure_warnings
from e2d.support.machine.threads import SnapshotThreads

_CHECK_SECONDS = 10.0
"""
The seconds after which an unfinished check of the secret files causes a warning.

A few small files take this long only if their disk hangs.
"""


@define(eq=False, repr=False)
class Settings:
    """
    The configuration of a running daemon, which a reload may replace.

    :param loaded: the configuration, and the warnings of its reader.
    :ivar not_applied: the keys whose change the last reload could not apply.
    :ivar is_rejected: whether a reload has found errors, and none has succeeded since.
    :ivar unserved_address: see `e2d.tap.own_name.unserved_address`.
    """

    _reactor: IDaemonReactor
    loaded: Loaded
    not_applied: Sequence[str] = field(default=(), init=False)
    is_rejected: bool = field(default=False, init=False)
    unserved_address: str | None = field(default=None, init=False)
    _warnings: tuple[StatusWarning, ...] | None = field(default=None, init=False)
    _check: Deferred[None] = field(factory=lambda: succeed(None), init=False)
    _checking_since: float = field(default=inf, init=False)

    def current(self) -> Configuration:
        """The configuration as it is now."""
        return self.loaded.configuration

    def use(self, loaded: Loaded) -> None:
        """Use another configuration from now on, and check it in the background."""
        self.loaded = loaded
        self._checking_since = self._reactor.seconds()
        self._check.cancel()
        self._check = Deferred.fromCoroutine(self._check_again())

    async def _check_again(self) -> None:
        """
        Recompute the configuration's warnings in a thread.

        That reads secret files, which may be on a disk that hangs.
        """
        pool = SnapshotThreads(self._reactor)
        pool.threads.start()
        with suppress(CancelledError):  # by a newer reload
            try:
                self._warnings = await pool.run(lambda: tuple(self._find_warnings()))
                self._checking_since = inf
            finally:
                pool.stop()

    def shows(self, warning: StatusWarning) -> bool:
        """Whether to show a warning: the configuration has not acknowledged it."""
        acknowledged = self.loaded.configuration.acknowledged
        return not (
            warning.is_choice
            and is_acknowledged(
                warning.code.value, warning.published().message, acknowledged
            )
        )

    def warnings(self) -> tuple[StatusWarning, ...]:
        """
        Warnings about the configuration.

        They are computed once for each configuration, since that reads files.
        """
        if self._warnings is None:
            self._warnings = tuple(self._find_warnings())
        warnings = list(self._warnings)
        if self.unserved_address:
            warnings += choices(Code.CONFIGURATION, self.unserved_address)
        if self.is_rejected:
            text = (
                "the configuration was not reloaded because it has errors, so e2d"
                " might not start again"
            )
            remedy = "correct the errors that e2d's log names, and reload again"
            warnings.append(StatusWarning(Code.NODE_FAILURE, text, remedy=remedy))
        if keys := ", ".join(self.not_applied):
            text = f"the change of {keys} applies once you restart e2d"
            warnings.append(StatusWarning(Code.CONFIGURATION, text))
        if self._reactor.seconds() > self._checking_since + _CHECK_SECONDS:
            text, remedy = "cannot check the secret files", "look for a disk that hangs"
            warnings.append(StatusWarning(Code.NODE_FAILURE, text, remedy=remedy))
        return tuple(warnings)

    def _find_warnings(self) -> Iterator[StatusWarning]:
        loaded = self.loaded
        # bbolt writes in the machine's byte order; `e2d.archive` reads little endian.
        unsupported = "big-endian machines are not supported: do not rely on backups"
        yield from coded(
            Code.NODE_FAILURE,
            unsupported if byteorder == "big" else None,
            *password_file_warnings(loaded.configuration),
        )
        for problem in exposure_warnings(loaded):
            code = problem.code or Code.CONFIGURATION
            yield StatusWarning(code, problem.text, is_choice=problem.code is not None)
        for problem in loaded.warnings:
            yield from choices(problem.code or Code.CONFIGURATION, str(problem))
