"""
Reads the times that operators type and paste, for all options.

A text is accepted if it has exactly one reading. ``dateutil`` would guess instead: it
fills in missing parts, ignores weekdays and unknown zones, and reads ``UTC+1`` as -1.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from itertools import product

import click

_TIME = re.compile(
    r"""
    ((?P<weekday>Mon|Tue|Wed|Thu|Fri|Sat|Sun),?\ )?
    (?P<date>.*?)
    (
        (^|T|\ at\ |\ )(?P<clock>\d\d:\d\d(:\d\d([.,]\d+)?)?)
        (\ ?(?P<offset>[+-]\d\d(:?[0-5]\d)?))?
        (\ ?(?P<zone>Z|[A-Z]{3,5}))?
        (?P<year>\ \d{4})?
    )?
    """,
    re.VERBOSE | re.IGNORECASE | re.ASCII,
)
_DATES = ("%Y-%m-%d", "%Y/%m/%d", "%d %b %Y", "%b %d %Y", "%d/%m/%Y", "%m/%d/%Y")
_UTC_NAMES = {"Z", "UTC", "GMT"}
_UNIT_WORD = re.compile(r"(second|sec|minute|min|hour|day)s?")

_YEAR_OPTIONAL_WITHIN = timedelta(days=90)
"""
The greatest distance from today at which a date may omit its year, as journalctl does.
"""


class _Unclear(Exception):
    """A text looks like a time, but is ambiguous or contradicts itself."""


def parse_time(text: str, now_at: datetime, option: str) -> datetime:
    """
    Read the value of an option, as a time in the local zone.

    A time without a date is of today, even if it is still to come.

    :raises click.BadParameter: it is no time, or may mean several.
    """
    try:
        return _read(" ".join(text.split()).rstrip(".,;"), now_at).astimezone()
    except _Unclear as error:
        problem = str(error)
    except (ValueError, OverflowError, OSError):
        problem = (
            "is not a time; write 09:30 for today, '2026-03-01 14:03:20' or"
            " 2026-03-01T14:03:20Z"
        )
    raise click.BadParameter(f"{text[:40]!a} {problem}", param_hint=option)


def _read(text: str, now_at: datetime) -> datetime:
    from e2d.config.quantities import parse_duration

    if text.endswith(" ago") and not re.search(r"[\d.] [\d.]", text):
        age = _UNIT_WORD.sub(lambda word: word[0][0], text.removesuffix(" ago"))
        return now_at - timedelta(seconds=parse_duration(age.replace(" ", "")))
    if seconds := re.fullmatch(r"@(\d+(\.\d{1,6})?)\d*", text):
        return datetime.fromtimestamp(float(seconds[1]), UTC)
    if re.fullmatch(r"\d{8}T\d{6}Z", text):  # as in the names of snapshots
        return datetime.fromisoformat(text)
    parts = _TIME.fullmatch(text)
    assert parts is not None
    readings: set[datetime] = set()
    written_date = parts["date"] + (parts["year"] or "")
    days = _days(written_date or _today(parts, now_at).isoformat(), now_at.date())
    weekday = parts["weekday"] and parts["weekday"].title()
    if not (matching := [day for day in days if weekday in (None, f"{day:%a}")]):
        raise _Unclear(f"has the wrong weekday: {days[0]} is a {days[0]:%A}")
    for day in matching:
        for clock in [parts["clock"]] if parts["clock"] else ["00:00", "23:59:59"]:
            written = datetime.fromisoformat(f"{day}T{clock}{parts['offset'] or ''}")
            readings.update(_in_zone(written, parts["zone"]))
    if len(readings) > 1:
        choices = " or ".join(reading.isoformat() for reading in sorted(readings))
        raise _Unclear(f"is ambiguous; write {choices}")
    return readings.pop()


def _today(parts: re.Match[str], now_at: datetime) -> date:
    """Today's date in the zone of a written time, which may not be the local date."""
    written = time.fromisoformat(f"{parts['clock']}{parts['offset'] or ''}")
    zone = UTC if (parts["zone"] or "").upper() in _UTC_NAMES else written.tzinfo
    return now_at.astimezone(zone).date()


def _days(text: str, today: date) -> list[date]:
    """All the days that a written date may mean. Raises if there is none."""
    has_year = re.search(r"\d{4}", text)
    years = [""] if has_year else [f" {today.year + offset}" for offset in (-1, 0, 1)]
    days = []
    for year, form in product(years, _DATES):
        with suppress(ValueError):
            days.append(datetime.strptime(text + year, form).date())  # noqa: DTZ007 - a date
    if not days:
        raise ValueError(text)
    if plausible := [
        day for day in days if has_year or abs(day - today) <= _YEAR_OPTIONAL_WITHIN
    ]:
        return plausible
    raise _Unclear(
        f"is more than {_YEAR_OPTIONAL_WITHIN.days} days from today; add the year"
    )


def _in_zone(written: datetime, zone: str | None) -> list[datetime]:
    """
    The instants that a written time may mean in a time zone: one, or two during the
    hour in which summer time ends.
    """
    is_utc = (zone or "").upper() in _UTC_NAMES
    if is_utc and written.utcoffset():
        raise ValueError("two zones")
    if is_utc or written.tzinfo:
        return [written.replace(tzinfo=written.tzinfo or UTC)]
    local = [written.replace(fold=fold).astimezone() for fold in (0, 1)]
    if local[0].replace(tzinfo=None) != written:
        raise _Unclear("is skipped when clocks change; add an offset such as +01:00")
    if named := [moment for moment in local if zone in (None, moment.tzname())]:
        return named
    raise _Unclear("is not in UTC or the local zone; give an offset such as +01:00")
