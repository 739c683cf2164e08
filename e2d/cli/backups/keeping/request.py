"""What ``snapshot save`` and ``snapshot keep`` share: the name, and the keep."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import datetime, timedelta
from math import ceil, inf
from typing import TYPE_CHECKING

import click
from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.cli.backups.options import local_time, years_as_days
from e2d.cli.daemon.access import DaemonLocation, read_status
from e2d.cli.terminal import Failed, Unreachable
from e2d.cluster.wording import list_names
from e2d.config.quantities import parse_duration
from e2d.snapshots.reading.marks import FOREVER, NAME_PATTERN, Mark, marks_named
from e2d.status.text import printable

if TYPE_CHECKING:
    from e2d.archive.names import SnapshotName
    from e2d.config.configuration import Configuration
    from e2d.interfaces import IEtcdClient, ISnapshotStore

_NOT_KNOWN = "cannot tell whether a node of e2d 1.6 would prune the snapshot: "


def parse_keep(_context: object, _option: object, text: str | None) -> float | None:
    """Read how long to keep a snapshot, in seconds, as a callback of an option."""
    if text is None or text == "forever":
        return inf if text else None
    if "m" in text.partition("h")[0]:  # only 1h30m plainly means minutes
        raise click.BadParameter("m means minutes, not months: give hours or days")
    try:
        if (seconds := parse_duration(years_as_days(text))) >= 0:
            return seconds
    except ValueError:
        pass
    raise click.BadParameter("give a duration such as 12h, 30d or 7y, or forever")


def _parse_name(_context: object, _option: object, text: str | None) -> str | None:
    if text is None or re.fullmatch(NAME_PATTERN, text):
        return text
    raise click.BadParameter(
        "give a letter and up to 62 letters, digits, - or _, but not 8 hex digits,"
        " latest or original"
    )


name_option = click.option(
    "--name",
    metavar="NAME",
    callback=_parse_name,
    help="A name that stands for the snapshot's version.",
)


@frozen
class KeepRequest:
    """
    The name and the keep that an operator has asked for.

    :param given_seconds: how long to keep the snapshot; None if that was not said.
    """

    name: str | None
    given_seconds: float | None

    @property
    def seconds(self) -> float:
        """How long to keep the snapshot; 0 leaves it to the retention."""
        if self.given_seconds is None:
            return inf if self.name else 0
        return self.given_seconds

    def applied_to(self, mark: Mark, now: datetime) -> Mark:
        """The mark that replaces ``mark``. It keeps its name, unless one is given."""
        until = None
        if self.seconds == inf:
            until = FOREVER
        elif self.seconds:
            until = now.replace(microsecond=0) + timedelta(seconds=ceil(self.seconds))
        # The time orders it after a mark that was lost or unreadable.
        serial = max(mark.serial + 1, int(now.timestamp()))
        return evolve(mark, name=self.name or mark.name, until=until, serial=serial)

    def require_later_nodes(
        self, path: str | None, configuration: Configuration
    ) -> None:
        """Refuse a keep unless the daemon knows that no node would prune it."""
        if not self.seconds or configuration.is_agent:
            return
        try:
            status = read_status(DaemonLocation(path, None))
        except Unreachable as error:
            raise Failed(Advice(_NOT_KNOWN, error.message)) from None
        if (names := status.settings.old_pruners) is None:
            reason = "this node still runs it, or has no quorum; see "
            raise Failed(Advice(_NOT_KNOWN, reason, Command("e2d status")))
        if names:
            raise _refusal(
                names, "e2d 1.6 may still run on", "upgrade or start e2d there"
            )

    async def require_later_agents(self, client: IEtcdClient) -> None:
        """Refuse a keep while an agent runs that would prune it."""
        from e2d.cluster.backups.agents import Agent
        from e2d.cluster.backups.old_pruners import knows_marks
        from e2d.cluster.etcd_keys import AGENTS
        from e2d.snapshots.reading.cluster_state import read_own_keys

        items = (await read_own_keys(client)).items if self.seconds else ()
        live = (item for item in items if item.lease and item.key.startswith(AGENTS))
        agents = (Agent.decode(item.value) for item in live)
        if old := [agent.name for agent in agents if not knows_marks(agent.settings)]:
            raise _refusal(
                old, "a backup agent of e2d 1.6 runs for", "upgrade the agents"
            )

    async def require_free_name(
        self, store: ISnapshotStore, own: SnapshotName | None = None
    ) -> None:
        """Refuse a name that a snapshot other than ``own`` has."""
        for mark in await marks_named(store, self.name) if self.name else ():
            if mark.snapshot != own:
                raise Failed(
                    f"snapshot {mark.snapshot.version} is already named {self.name}:"
                    " choose another name"
                )


def _refusal(names: Iterable[str], finding: str, remedy: str) -> Failed:
    return Failed(
        Advice(
            f"{finding} {list_names(map(printable, names))}, and would prune a kept"
            f" snapshot, so nothing was done: {remedy} first, or copy a snapshot to"
            " another place with ",
            Command("e2d snapshot copy VERSION --to URL"),
        )
    )


def time_not_before(now: datetime, newest: datetime | None) -> datetime:
    """When a keep begins. A clock that is behind the backups must not shorten it."""
    return max(now, newest or now)


def keep_text(mark: Mark, configuration: Configuration) -> str:
    """Say which date or rule keeps a marked snapshot."""
    if mark.until is None:
        last = max(1, configuration.snapshot.retention.last)
        return (
            f"while it is among the last {last} that were saved or kept"
            " (snapshot.retention.last)"
        )
    return "forever" if mark.until == FOREVER else f"until {local_time(mark.until)}"


def keep_document(mark: Mark) -> dict[str, object]:
    """A mark's name and keep, as JSON."""
    return {"label": mark.name, "kept_until": mark.end}
