"""Reminds the operator of the kept configuration after a shared setting has changed."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from e2d.cluster.situation import Situation
from e2d.config.configuration import Configuration
from e2d.config.writing import shared_settings
from e2d.etcd.building import Etcd
from e2d.etcd.data.record_store import read_record, write_record
from e2d.formats.fields import Fields, converted, list_of, string
from e2d.interfaces import DataDirectoryError
from e2d.status.report import Report
from e2d.status.settings_status import reminder
from e2d.support.files import RunInPool
from e2d.support.machine.clock import wall_clock
from e2d.support.tree import Feature
from e2d.tap.process import Process

_RECORD = "settings"
_REMINDS_FOR = timedelta(days=1)

_time = converted(string, "a time", datetime.fromisoformat)


@frozen
class Change:
    """The shared keys that have changed, and the time of the last change."""

    keys: tuple[str, ...]
    at: datetime

    def recent_keys(self, now_at: datetime) -> tuple[str, ...]:
        """The keys, for as long as the status reminds of them."""
        return self.keys if abs(now_at - self.at) < _REMINDS_FOR else ()


def note_settings(
    directory: str, values: Mapping[str, str], now_at: datetime
) -> Change:
    """
    Record the shared settings, and return their last change. Blocks.

    A key that the record lacks has not changed: an older e2d did not know it.

    :raises DataDirectoryError: the disk fails.
    """
    before: Mapping[str, object] = {}
    change = Change((), now_at)
    with suppress(DataDirectoryError, ValueError, TypeError):
        record = Fields(read_record(directory, _RECORD))
        keys = tuple(record.required("changed", list_of(string)))
        at = record.required("at", _time)
        change = Change(Change(keys, at).recent_keys(now_at), at)
        before = record.required("values", Fields).document
    if changed := {
        key for key in values if before.get(key, values[key]) != values[key]
    }:
        change = Change(tuple(sorted({*changed, *change.keys})), now_at)
    if before != values:
        content = {"changed": change.keys, "at": change.at.isoformat()}
        write_record(directory, _RECORD, {"values": values, **content})
    return change


@define(eq=False, repr=False, kw_only=True)
class KeptCopyReminder(Feature):
    """
    Compares the shared settings with their record, once for each configuration.

    It waits until etcd serves, since the data directory's disk may not be mounted yet.
    """

    _configuration: Callable[[], Configuration]
    _wall_clock: Callable[[], datetime]
    _run_in_pool: RunInPool
    _log: Logger = field(factory=Logger)
    _noted: Configuration | None = field(default=None, init=False)
    _change: Change | None = field(default=None, init=False)

    def report(self, report: Report) -> Report:
        """Add the keys that have changed in the last day."""
        if self._change is None:
            return report
        changed = self._change.recent_keys(report.at)
        return evolve(report, settings=evolve(report.settings, changed=changed))

    def follow(self, situation: Situation, _plan: object) -> None:
        """Take the outcome of a turn of the loop."""
        configuration = self._configuration()
        if situation.observation.status and configuration is not self._noted:
            self._noted = configuration
            noting = Deferred.fromCoroutine(self._note(configuration))
            report_bug = partial(self._log.failure, "The settings were not recorded")
            noting.addErrback(report_bug)  # type: ignore[unused-awaitable]

    async def _note(self, configuration: Configuration) -> None:
        directory = os.path.join(configuration.data_dir, "e2d")
        values = {each.key: each.text for each in shared_settings(configuration)}
        now_at = self._wall_clock()
        try:
            change = await self._run_in_pool(
                lambda: note_settings(directory, values, now_at)
            )
        except DataDirectoryError as error:
            self._log.warn("Cannot record the settings: {error}", error=str(error))
            return
        self._change = change
        if change.keys and change.at == now_at:
            self._log.info("{reminder}", reminder=reminder(change.keys))


def make_reminder(process: Process, etcd: Etcd) -> KeptCopyReminder:
    """Create the reminder, and let it follow the loop."""
    made = KeptCopyReminder(
        configuration=process.settings.current,
        wall_clock=wall_clock,
        run_in_pool=etcd.on_disk,
    )
    process.state.follow(made.follow)
    return made
