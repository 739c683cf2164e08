"""
The results of past drills in the store, for ``e2d snapshot drills`` and ``list``.

Each cluster has one object a month, with one line of JSON for each drill. An object for
each drill would lengthen every search of the store, restores included. Lines are only
appended, so damaged ones stay as evidence, and e2d never removes a month. Two drills
that end together on different machines can lose a line. No restore reads the history.
"""

from __future__ import annotations

import json
from collections import Counter, deque
from collections.abc import Callable
from contextlib import closing, suppress
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING

from attrs import asdict, define, field, frozen

from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError
from e2d.archive.names import DRILLS_NAME, ClusterFolder
from e2d.formats import fields as check
from e2d.interfaces import ISnapshotStore, ObjectMissing, ObjectUnreadable, StoreError
from e2d.snapshots.reading.drill_marks import read_marks
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.listing import PAGE
from e2d.snapshots.stores.objects import read_up_to
from e2d.snapshots.stores.read_ahead import CallsAhead
from e2d.status.text import format_count

if TYPE_CHECKING:
    from e2d.snapshots.restoring.drill.trial import DrillResult

_MAX_A_DAY = 50
"""
The most passes of a day that are recorded, and the most failures.

That is enough for hourly drills of the store and its copy.
"""

_MAX_TEXT = 600
"""The most characters of a node's name or a problem, in ASCII with escapes."""

_MAX_MONTH_BYTES = 8 * 1024 * 1024
"""More than the longest lines of a month take."""


@frozen(kw_only=True)
class PastDrill:
    """
    A drill that has passed or failed.

    :param version: the snapshot; None if a drill has failed without naming one.
    :param by_hand: whether an operator ran it; None if only its pass is known.
    :param node: the member or the machine that ran it.
    :param of_copy: whether it tested the backup in ``snapshot.copy.file``.
    :param revision: the revision that a passed drill has restored.
    :param keys_compared: whether a passed drill has compared a hash of all keys.
    """

    at: datetime
    passed: bool
    version: str | None
    by_hand: bool | None = None
    node: str | None = None
    of_copy: bool = False
    revision: int | None = None
    keys_compared: bool | None = None
    problem: str | None = None

    def document(self) -> dict[str, object]:
        """The drill as JSON."""
        return asdict(self) | {"at": self.at.isoformat()}

    @classmethod
    def decode(cls, line: bytes) -> PastDrill | None:
        """Decode a line of the history; None if it is damaged."""
        try:
            fields = check.Fields(check.parse_json(line, 8 * _MAX_TEXT))
            return cls(
                at=fields.required("at", check.utc_time),
                passed=fields.required("passed", check.boolean),
                version=fields.optional("version", check.line(8)),
                by_hand=fields.optional("by_hand", check.boolean),
                node=fields.if_valid("node", check.line(_MAX_TEXT)),
                of_copy=fields.get("of_copy", check.boolean, default=False),
                revision=fields.optional("revision", check.number(2**63)),
                keys_compared=fields.optional("keys_compared", check.boolean),
                problem=fields.if_valid("problem", check.line(_MAX_TEXT)),
            )
        except check.InvalidDocument:
            return None


def _log_unwritten(why: str) -> None:
    Logger().warn("A drill's result is not in the store yet: {why}", why=why)


@define(eq=False, repr=False)
class DrillRecorder:
    """
    Adds drills to the history in a store.

    A drill often fails because the store does. So a result that cannot be written is
    written with the next one.

    :param warn: is told why a result could not be written.
    """

    _store: ISnapshotStore
    _warn: Callable[[str], None] = _log_unwritten
    _by_hand: bool = False
    _unwritten: deque[tuple[ClusterFolder, PastDrill]] = field(
        factory=lambda: deque(maxlen=1000), init=False
    )

    async def passed(
        self, result: DrillResult, at: datetime, node: str, *, of_copy: bool = False
    ) -> None:
        """Record that a backup from a store has passed."""
        assert result.backup.folder is not None
        drill = PastDrill(
            at=at,
            passed=True,
            version=result.backup.title,
            by_hand=self._by_hand,
            node=_one_line(node),
            of_copy=of_copy,
            revision=result.revision,
            keys_compared=result.not_compared is None,
        )
        await self._add(result.backup.folder, drill)

    async def failed(
        self,
        folder: ClusterFolder,
        version: str | None,
        error: Exception,
        at: datetime,
        node: str,
        *,
        of_copy: bool = False,
    ) -> None:
        """Record a failure."""
        drill = PastDrill(
            at=at,
            passed=False,
            version=version,
            by_hand=self._by_hand,
            node=_one_line(node),
            of_copy=of_copy,
            problem=_one_line(str(_problem(error))),
        )
        await self._add(folder, drill)

    async def _add(self, folder: ClusterFolder, drill: PastDrill) -> None:
        self._unwritten.append((folder, drill))
        try:
            while self._unwritten:
                await self._append(*self._unwritten[0])
                self._unwritten.popleft()
        except StoreError as error:
            self._warn(str(error))

    async def _append(self, folder: ClusterFolder, drill: PastDrill) -> None:
        path = _path(folder, drill.at)
        lines = await _read_lines(self._store, path)
        alike = [
            other
            for other in filter(None, map(PastDrill.decode, lines))
            if (other.at.date(), other.passed) == (drill.at.date(), drill.passed)
        ]
        # The answer to an earlier write may have been lost.
        if drill not in alike and len(alike) < _MAX_A_DAY:
            lines.append(json.dumps(drill.document()).encode())
            await self._store.write(path, b"\n".join([*lines, b""]))


async def past_drills(
    store: ISnapshotStore, folder: ClusterFolder, since: datetime
) -> tuple[list[PastDrill], list[str]]:
    """
    Read a cluster's drills since a time in UTC.

    They include the passes that only ``verified.json`` has: those of e2d 1.6, and those
    of a copy, if the store is one.

    :return: the drills, the oldest first, and why others are left out.
    :raises StoreError: the store did not answer.
    """
    prefix = f"{folder}/drills-"
    page = await AdaptedStore(store).objects_below(prefix, prefix, PAGE)
    paths = [
        stored.name
        for stored in page.objects
        if DRILLS_NAME.fullmatch(stored.name.removeprefix(f"{folder}/"))
        and stored.name >= _path(folder, since)
    ]
    drills: list[PastDrill] = []
    unread = []
    months = CallsAhead(partial(_read_lines, store), [(path, 0) for path in paths])
    with closing(months):
        for path in paths:
            try:
                found = [PastDrill.decode(line) for line in await months.result(path)]
            except ObjectUnreadable as error:  # an old month may be archived
                unread.append(str(error))
                continue
            drills += filter(None, found)
            if damaged := found.count(None):
                unread.append(f"{path} has {format_count(damaged, 'damaged line')}")
    days = Counter((drill.at.date(), drill.passed) for drill in drills)
    unread += [
        f"only the first {count} {'passes' if passed else 'failures'} of {day} were"
        " recorded"
        for (day, passed), count in days.items()
        if count >= _MAX_A_DAY and day >= since.date()
    ]
    known = {(drill.version, drill.at) for drill in drills}
    try:
        drills += [
            PastDrill(at=at, passed=True, version=version)
            for version, at in (await read_marks(store, folder)).items()
            if (version, at) not in known
        ]
    except ObjectUnreadable as error:
        unread.append(str(error))
    recent = (drill for drill in drills if drill.at >= since)
    return sorted(recent, key=lambda drill: drill.at), unread


def _path(folder: ClusterFolder, at: datetime) -> str:
    return f"{folder}/drills-{at.year:04}-{at.month:02}.ndjson"


async def _read_lines(store: ISnapshotStore, path: str) -> list[bytes]:
    content = b""
    with suppress(ObjectMissing):
        content = await store.read(
            path, lambda reader: read_up_to(reader, _MAX_MONTH_BYTES + 1)
        )
    if len(content) > _MAX_MONTH_BYTES:
        raise StoreError(f"{path} is too long for a month's drills: move it away")
    return content.splitlines()


def _problem(error: Exception) -> str:
    """What went wrong, without the advice that is for the moment."""
    cause = error.__cause__ or error
    if isinstance(cause, ArchiveError):
        return cause.fault or cause.failure.reason
    return Problem.of(error).text


def _one_line(text: str) -> str:
    return text.encode("unicode_escape").decode()[:_MAX_TEXT]
