"""The options that name a point in the past, and what commands say of it."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import wraps
from typing import TYPE_CHECKING, Any

import click
from attrs import frozen

from e2d.status.text import format_count

if TYPE_CHECKING:
    from e2d.archive.history import Point


_TIME = re.compile(
    r"\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d(:\d\d(\.\d+)?)? ?([Zz]|[+-]\d\d:\d\d)?"
)


@frozen
class Wanted:
    """
    The state that a command is asked for.

    :param at: a revision or a time; None for the newest state.
    """

    at: int | datetime | None
    generation: int | None


generation_option = click.option(
    "--generation",
    metavar="N",
    type=click.IntRange(1, 999_999),
    help="Of this generation of the cluster, where several may be meant.",
)


def point_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add ``--revision``, ``--time`` and ``--generation``, which make ``wanted``."""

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
        help="The state at this time: RFC 3339, '2026-03-01 14:03:20' in local time, or"
        " '10m ago'.",
    )(called)
    return click.option(
        "--revision",
        metavar="N",
        type=click.IntRange(1, (1 << 63) - 2),
        help="The state at exactly this revision.",
    )(decorated)


def parse_moment(text: str, now_at: datetime, option: str = "--time") -> datetime:
    """
    Read the value of an option, as a time in the local zone.

    :raises click.BadParameter: it is no time, or is in the future.
    """
    from e2d.config.quantities import parse_duration

    try:
        if text.endswith(" ago"):
            length = parse_duration(text.removesuffix(" ago").replace(" ", ""))
            moment = (now_at - timedelta(seconds=length)).astimezone()
        else:
            moment = _absolute(text)
    except (ValueError, OverflowError, OSError):
        raise click.BadParameter(
            f"{text[:40]!a} is not a time; write 2026-03-01T14:03:20Z,"
            " '2026-03-01 14:03:20' or '10m ago'",
            param_hint=option,
        ) from None
    if moment > now_at:
        raise click.BadParameter(
            f"{local_time(moment)} is in the future", param_hint=option
        )
    return moment


def _absolute(text: str) -> datetime:
    """Also what `local_time` prints. Raises ``ValueError``."""
    found = _TIME.fullmatch(text.removesuffix(" UTC") + "Z" * text.endswith(" UTC"))
    if found is not None:
        return datetime.fromisoformat(found[0].upper()).astimezone()
    plain, _, zone = text.rpartition(" ")
    if _TIME.fullmatch(plain):
        for fold in (0, 1):  # an hour comes twice when summer time ends
            moment = (
                datetime.fromisoformat(plain.upper()).replace(fold=fold).astimezone()
            )
            if moment.tzname() == zone:
                return moment
    raise ValueError(text)


def local_time(moment: datetime) -> str:
    """``2026-03-01 14:03:20 CET``."""
    return f"{moment.astimezone():%Y-%m-%d %H:%M:%S %Z}"


def state_lines(point: Point, wanted: int | datetime | None) -> list[str]:
    """Which state a point is."""
    at = "" if point.reached_at is None else f", as of {local_time(point.reached_at)}"
    asked = f"For {local_time(wanted)}, the" if isinstance(wanted, datetime) else "The"
    lines = [f"{asked} state is that of revision {point.revision}{at}."]
    if point.is_replaced:
        lines.append(
            f"It is of generation {point.base.folder.generation}, and the store has a"
            " later generation."
        )
    if following := point.after_hole:
        lines.append(
            "The store does not say when the next changes were made. The next known"
            f" point is revision {following.revision}, at"
            f" {local_time(following.ended_at)}."
        )
    return lines


def point_lines(point: Point, wanted: int | datetime | None) -> list[str]:
    """Which state a point is, and what a restore of it would lose."""
    lines = state_lines(point, wanted)
    if (
        isinstance(wanted, datetime)
        and point.may_be_early(wanted)
        and not point.following
    ):
        lines.append(
            "The store has no later changes. If the backups were behind, some from"
            " before that time are missing."
        )
    if point.newest > point.revision:
        later = format_count(point.newest - point.revision, "later revision")
        lines.append(f"It lacks {later} that the store has, up to {point.newest}.")
    if point.other_users is not None:
        lines.append(
            f"It has the users and roles of snapshot {point.base.version}. They were"
            f" changed before the next one, {point.other_users.version}."
        )
    return lines
