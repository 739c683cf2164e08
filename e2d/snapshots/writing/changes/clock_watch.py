"""
Records jumps of the wall clock in the change log, even if the cluster is idle.

Note [Steps need a revision]
----------------------------
Timestamps are only backed up together with changes. Without a change, nothing would
contradict a wrong last timestamp, and an idle period would hide a jump of the clock. So
e2d writes a key of its own, whose backup has the timestamps from just before and after
the jump. Once a clock that was set back has caught up, the key is written again, which
ends the period whose timestamps are in doubt.
"""

from __future__ import annotations

from datetime import datetime

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.archive.segments import TIME_TOLERANCE, Mark
from e2d.cluster.etcd_keys import CLOCK
from e2d.interfaces import EtcdRefused, IEtcdClient, Put
from e2d.snapshots.writing.changes.recording import Recorder


@define(eq=False, repr=False)
class ClockWatch:
    """
    Detects jumps of the wall clock, and writes an etcd key so that the change log
    records them.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _recorder: Recorder
    _log: Logger
    _offset: float | None = field(default=None, init=False)
    _set_back_from: datetime | None = field(default=None, init=False)

    async def mark_after(self, previous: Mark) -> Mark:
        """
        Read etcd's current revision and the time, as a mark.

        If the wall clock has jumped while etcd was idle, write a key to create a new
        revision, so that the change log records the jump.

        :raises EtcdError: etcd did not answer.
        """
        mark = await self._recorder.mark()
        offset = mark.ended_at.timestamp() - self._clock.seconds()
        step = 0.0 if self._offset is None else offset - self._offset
        is_back = previous.began_at - mark.ended_at > TIME_TOLERANCE
        has_caught_up = mark.began_at > (self._set_back_from or mark.began_at)
        must_record = is_back or has_caught_up or step > TIME_TOLERANCE.total_seconds()
        if must_record and mark.revision == previous.revision:
            await self._write(mark)
            mark = await self._recorder.mark()
        self._offset = offset
        if is_back or has_caught_up:
            self._set_back_from = previous.ended_at if is_back else None
        return mark

    async def _write(self, mark: Mark) -> None:
        put = Put(CLOCK, mark.ended_at.isoformat().encode())
        try:
            await self._client.transact([], [put], [])
        except EtcdRefused as error:
            self._log.warn(
                "Cannot record a step of the clock in the change log ({why}). To"
                " restore a state near revision {revision}, use --revision",
                why=str(error),
                revision=mark.revision,
            )
