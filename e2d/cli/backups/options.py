"""The options that the backup commands share, and texts about restore points."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import wraps
from math import ceil
from typing import TYPE_CHECKING, Any

import click
from attrs import frozen

from e2d.cli.options import config_option, path_option
from e2d.cli.times import parse_time
from e2d.interfaces.snapshot_store import Period
from e2d.status.text import format_count

if TYPE_CHECKING:
    from e2d.archive.history import Point

store_config_option = config_option(
    help="The configuration file that names the snapshot store. Default: "
    "./config.yaml, else the packaged service's file, else the running daemon's. "
    "restore, prune and rekey default only to ./config.yaml."
)
version_argument = click.argument("version", metavar="[VERSION|FILE]", required=False)


@frozen(kw_only=True)
class KeyOptions:
    """
    The options that say how a command decrypts backups and checks their signatures.

    :param files: the key files given with ``--key``.
    :param unsigned: whether ``--unsigned`` is set.
    """

    files: tuple[str, ...]
    unsigned: bool
    reports_signature: bool = False
    """Whether the command's own result says that a backup is not signed."""


def key_arguments(opening: KeyOptions) -> list[str]:
    """The ``--key`` and ``--unsigned`` arguments, to repeat in another command."""
    arguments = []
    for path in opening.files:
        arguments += ["--key", path]
    if opening.unsigned:
        arguments.append("--unsigned")
    return arguments


def key_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add ``--key`` and ``--unsigned``; the command gets them as `KeyOptions`."""

    @wraps(command)
    def called(key: tuple[str, ...], *, unsigned: bool, **others: object) -> object:
        return command(opening=KeyOptions(files=key, unsigned=unsigned), **others)

    decorated = click.option(
        "--unsigned",
        is_flag=True,
        help="Accept a backup without a signature, or signed by an unknown key.",
    )(called)
    return path_option(
        "--key",
        metavar="KEYFILE",
        multiple=True,
        help="A file with a key or passphrase that decrypts backups. Can be repeated.",
    )(decorated)


@frozen
class Wanted:
    """
    The point chosen with ``--revision``, ``--time`` and ``--generation``.

    :param at: a revision or a time; None for the newest state.
    """

    at: int | datetime | None
    generation: int | None

    @property
    def arguments(self) -> list[str]:
        """
        The arguments that select this restore point, even later or in another time
        zone.
        """
        generation = (
            [] if self.generation is None else ["--generation", str(self.generation)]
        )
        if isinstance(self.at, datetime):
            return ["--time", self.at.isoformat(), *generation]
        return (
            generation if self.at is None else ["--revision", str(self.at), *generation]
        )


generation_option = click.option(
    "--generation",
    metavar="N",
    type=click.IntRange(1, 999_999),
    help="Use the backups of this generation of the cluster, if there are several.",
)


def point_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """
    Add ``--revision``, ``--time`` and ``--generation`` to a command, which receives
    them as a `Wanted` in ``wanted``.
    """

    @generation_option
    @wraps(command)
    def called(
        revision: int | None, time: str | None, generation: int | None, **others: object
    ) -> object:
        if time is not None and (revision or others.get("version")):
            other = "--revision" if revision else "VERSION"
            raise click.UsageError(f"give only one of {other} and --time")
        now_at = datetime.now(UTC)  # noqa: TID251 - a command has no other clock
        at = revision if time is None else parse_moment(time, now_at)
        return command(wanted=Wanted(at, generation), **others)

    decorated = click.option(
        "--time",
        metavar="TIME",
        help="The state at this time, such as 14:03, '2026-03-01 14:03:20' or"
        " '10m ago'.",
    )(called)
    return click.option(
        "--revision",
        metavar="N",
        type=click.IntRange(1, (1 << 63) - 2),
        help="The state at exactly this revision.",
    )(decorated)


def years_as_days(text: str) -> str:
    """
    Rewrite a duration such as ``7y`` in days, never fewer than the calendar has.

    ``1y6m`` stays invalid, since its writer does not mean minutes.
    """
    return re.sub(
        r"^([0-9]{1,3}(?:\.[0-9]{1,3})?)y(?![0-9.]+m)",
        lambda years: f"{ceil(float(years[1]) * 365.25)}d",
        text,
    )


def parse_moment(text: str, now_at: datetime, option: str = "--time") -> datetime:
    """Parse a time that is not in the future. As in kubectl, ``10m`` is an age."""
    if re.fullmatch(r"([0-9.]+[smhd])+", age := years_as_days(text)):
        text = f"{age} ago"
    moment = parse_time(text, now_at, option)
    if moment > now_at:
        problem = f"{local_time(moment)} is in the future"
        if re.match(r"\s*\d\d:", text):  # it has no date
            earlier = local_time(moment - timedelta(days=1))
            problem += f"; for 24 hours earlier, write '{earlier}'"
        raise click.BadParameter(problem, param_hint=option)
    return moment


def _parse_period(_context: object, _option: object, text: str | None) -> Period | None:
    if text is None:
        return None
    now_at = datetime.now(UTC)  # noqa: TID251 - a command has no other clock
    first, dots, last = text.partition("..")
    start = parse_moment(first, now_at, "--store-as-of")
    if last == "now":
        return Period(start, None)
    end = parse_moment(last, now_at, "--store-as-of") if dots else start
    if end < start:
        raise click.BadParameter("give the earlier time first")
    return Period(start, end)


store_as_of_option = click.option(
    "--store-as-of",
    metavar="TIME",
    callback=_parse_period,
    help="Read a versioned bucket as it was at this time. TIME..now or TIME..TIME reads"
    " everything that it held during that period.",
)


def local_time(moment: datetime) -> str:
    """Format a time in the local zone: ``2026-03-01 14:03:20 CET``."""
    return f"{moment.astimezone():%Y-%m-%d %H:%M:%S %Z}"


def state_lines(point: Point, wanted: int | datetime | None) -> list[str]:
    """Describe the revision and the time of a restore point."""
    at = "" if point.reached_at is None else f", as of {local_time(point.reached_at)}"
    asked = f"For {local_time(wanted)}, the" if isinstance(wanted, datetime) else "The"
    lines = [f"{asked} state is that of revision {point.revision}{at}."]
    if point.is_replaced:
        lines.append(
            f"That revision belongs to generation {point.base.folder.generation}; the"
            " store also has a later generation."
        )
    if following := point.after_hole:
        lines.append(
            "The backups do not record the times of the writes between this revision"
            f" and revision {following.revision} ({local_time(following.ended_at)})."
            " This state lacks those writes, even if they preceded your --time."
        )
    return lines


def point_lines(point: Point, wanted: int | datetime | None) -> list[str]:
    """Describe a restore point, and what a restore to it would lose."""
    lines = state_lines(point, wanted)
    if (
        isinstance(wanted, datetime)
        and point.may_be_early(wanted)
        and not point.following
    ):
        lines.append(
            "This generation has no later changes in the store. If the backups were"
            " lagging, writes from before the time that you gave are missing."
        )
    if point.newest > point.revision:
        later = format_count(point.newest - point.revision, "later revision")
        lines.append(
            f"It lacks {later} that the backups reached, up to {point.newest}."
        )
    if point.unchecked is not None:
        lines.append(
            "WARNING: this state has no authentication. e2d cannot check whether it was"
            f" on by then, because snapshot {point.unchecked.version} is unreadable."
        )
    if point.other_users is not None:
        lines.append(
            f"It has the users and roles of snapshot {point.base.version}. They were"
            f" changed before the next one, {point.other_users.version}."
        )
    return lines
