"""
Checks whether backups would bring an agent's etcd back: its version, and its v2 keys.

The backups go on in either case. They are incomplete, but better than none.
"""

from __future__ import annotations

from http import HTTPStatus

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.agent.client import AgentClient
from e2d.etcd.client.errors import UnreadableMetrics
from e2d.etcd.process.upgrades import WITHOUT_V2
from e2d.etcd.process.versions import LINES
from e2d.interfaces import EtcdUnavailable, ILoop
from e2d.model.codes import Code
from e2d.model.etcd import line_text, parse_line
from e2d.status.warnings import coded
from e2d.support.deadlines import within
from e2d.support.services import InterruptibleService

V2_SECONDS = 60.0
"""The seconds between two searches for keys in the v2 API."""

_RETRY_SECONDS = 0.5
_ANSWER_SECONDS = 10.0

_VALUE = b'"value":'
"""A key has this field, and a directory does not: ``NodeExtern`` in etcd's v2store."""

_V2_KEYS = Problem(
    "etcd has keys in its v2 API, which no backup contains",
    "move their application to the v3 API (for Patroni, the section etcd3), and then"
    " delete them or remove --enable-v2",
)
_V2_CLOSED = Problem(
    "cannot check for keys in etcd's v2 API, which no backup would contain: etcd"
    " refuses to list them",
    _V2_KEYS.remedy,
)


def version_problem(version: str) -> Problem | None:
    """Why backups of this version of etcd cannot be restored; None if they can."""
    if (line := parse_line(version)) in LINES:
        return None
    known = f"{line_text(LINES[0])} to {line_text(LINES[-1])}"
    return Problem(
        f"e2d cannot restore backups of etcd {version}, only those of {known}",
        "upgrade e2d" if line and line > LINES[-1] else "upgrade etcd",
    )


def _may_have_v2(version: str) -> bool:
    return (parse_line(version) or WITHOUT_V2) < WITHOUT_V2


async def v2_problem(
    clock: IReactorTime, client: AgentClient, version: str
) -> Problem | None:
    """
    Search etcd's v2 API for a key. Snapshots and watches do not include those.

    :raises EtcdUnavailable: etcd did not answer.
    """
    if not _may_have_v2(version):
        return None
    scrape = await client.scrape()
    reading = scrape.get("/v2/keys/?recursive=true", {}, until=_VALUE)
    late = EtcdUnavailable(client.endpoint, f"no answer within {_ANSWER_SECONDS:g} s")
    try:
        body = await within(clock, _ANSWER_SECONDS, reading, late)
    except UnreadableMetrics as error:
        if not (scrape.has_connected and scrape.status is None):
            raise EtcdUnavailable(client.endpoint, str(error)) from error
        await client.status()  # an etcd that stops drops the request too
        return None  # the port serves only gRPC, as that of k3s
    if scrape.status == HTTPStatus.OK:
        return _V2_KEYS if _VALUE in body else None
    if scrape.status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}:
        return _V2_CLOSED
    if (scrape.status or 0) >= HTTPStatus.INTERNAL_SERVER_ERROR:
        raise EtcdUnavailable(client.endpoint, f"HTTP status {scrape.status}")
    return None


@define(eq=False, repr=False, kw_only=True)
class CoverageCheck(InterruptibleService):
    """Knows why the backups would not bring etcd back, if they would not."""

    _log = Logger()

    _loop: ILoop
    _client: AgentClient
    _v2: Problem | None = field(default=None, init=False)
    _logged: Problem | None = field(default=None, init=False)
    _has_checked: bool = field(default=False, init=False)

    def problem(self) -> Problem | None:
        """The reason; None if there is none, or if etcd does not answer."""
        last = self._loop.last_situation()
        if last is None or (status := last.observation.status) is None:
            return None
        versions = [status.version]
        keys = last.observation.keys
        if keys and keys.snapshot and keys.snapshot.etcd_minor:
            versions.append(f"3.{keys.snapshot.etcd_minor}")  # just after an upgrade
        return next(filter(None, map(version_problem, versions)), self._v2)

    def doubt(self) -> str | None:
        """Why nothing may be promised: the `problem`, or that a check is pending."""
        if problem := self.problem():
            return problem.text
        last = self._loop.last_situation()
        status = last.observation.status if last else None
        is_pending = status and _may_have_v2(status.version) and not self._has_checked
        return "etcd's v2 API has not been checked for keys yet" if is_pending else None

    async def _turn(self) -> float:
        seconds = await self._check()
        if (problem := self.problem()) != self._logged:
            for warning in coded(Code.BACKUP, problem):
                self._log.warn("{warning}", warning=str(warning))
        self._logged = problem
        return seconds

    async def _check(self) -> float:
        last = self._loop.last_situation()
        if last is None or (status := last.observation.status) is None:
            return _RETRY_SECONDS
        try:
            self._v2 = await v2_problem(self._clock, self._client, status.version)
        except EtcdUnavailable as error:
            if not self._has_checked:  # else the last finding stands
                self._v2 = Problem(f"cannot check for keys in etcd's v2 API: {error}")
            return _ANSWER_SECONDS
        self._has_checked = True
        return V2_SECONDS
