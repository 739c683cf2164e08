"""Tests of `e2d.cli.times`."""

import os
import time
from datetime import UTC, datetime, timedelta

import click
from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.page.elements import age_text
from e2d.archive.names import TIME_FORMAT
from e2d.cli.backups.options import local_time, parse_moment
from e2d.cli.times import parse_time
from e2d.status.json_form import to_json
from e2d.status.text import format_time
from tests.options import slow

NOW = datetime(2026, 12, 27, 12, tzinfo=UTC)

# As rules, so that the tests need no database of zones.
BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
LONDON = "GMT0BST,M3.5.0/1,M10.5.0"
CHICAGO = "CST6CDT,M3.2.0,M11.1.0"
LORD_HOWE = "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0"
GUAM = "ChST-10"


def _set_zone(zone: str | None) -> None:
    os.environ.pop("TZ", None)
    if zone is not None:
        os.environ["TZ"] = zone
    time.tzset()


class TimeTests(SynchronousTestCase):
    """`parse_moment`, on a machine in Berlin."""

    def setUp(self) -> None:
        """The process gets its zone back afterwards."""
        self.addCleanup(_set_zone, os.environ.get("TZ"))
        _set_zone(BERLIN)

    def assert_means(self, utc: str, *texts: str, now: datetime = NOW) -> None:
        """Each text is this time."""
        self.assertEqual(
            {text: parse_moment(text, now) for text in texts},
            dict.fromkeys(texts, datetime.fromisoformat(f"{utc}Z")),
        )

    def refusal(self, text: str) -> str:
        """Why a text is refused."""
        return self.assertRaises(click.BadParameter, parse_moment, text, NOW).message

    def test_other_programs(self) -> None:
        """Times can be pasted from the programs around e2d."""
        self.assert_means(
            "2026-12-27 08:47:44",
            "Dec 27 09:47:44",  # journalctl
            "Sun 2026-12-27 08:47:44 UTC",  # systemctl
            "Sun 2026-12-27 09:47:44 CET;",
            "Sun, 27 Dec 2026 09:47:44 +0100",  # kubectl describe
            "Sun, 27 Dec 2026 08:47:44 GMT",  # HTTP
            "Sun Dec 27 09:47:44 CET 2026",  # date
            "2026-12-27 03:47:44 -0500 EST",  # Go's times
            "2026/12/27 09:47:44",  # Go's log
            "27/12/2026 09:47:44",
            " 2026-12-27t08:47:44z\r\n",
            "@1798361264",
        )

    def test_today(self) -> None:
        """A time without a date is of today, in the local zone unless it has one."""
        self.assert_means(
            "2026-12-27 08:47", "09:47", "09:47:00", "09:47 CET", "08:47Z", "03:47-05"
        )

    def test_today_in_another_zone(self) -> None:
        """At half past midnight in Berlin, it is still yesterday in UTC."""
        night = datetime(2026, 12, 26, 23, 30, tzinfo=UTC)
        texts = ("00:10", "23:10 UTC", "18:10 -0500", "08:10+09:00")
        self.assert_means("2026-12-26 23:10", *texts, now=night)

    def test_later_today(self) -> None:
        """It is never taken for yesterday, which is offered. A pause may end then."""
        self.assertRegex(
            self.refusal("23:50"),
            "2026-12-27 23:50:00 CET is in the future.*'2026-12-26 23:50:00 CET'",
        )
        self.assertEqual(parse_time("14:00", NOW, "--until"), NOW + timedelta(hours=1))

    def test_today_when_clocks_change(self) -> None:
        """The offset is that of the time, not of now. A doubled hour is refused."""
        noon = datetime(2026, 10, 25, 12, tzinfo=UTC)
        self.assert_means("2026-10-24 23:30", "01:30", now=noon)
        self.assert_means("2026-10-25 01:30", "02:30 CET", now=noon)
        error = self.assertRaises(click.BadParameter, parse_moment, "02:30", noon)
        self.assertIn("ambiguous", error.message)

    def test_fractions(self) -> None:
        """They are never rounded up, to a later state."""
        self.assert_means(
            "2026-12-27 08:47:44.123456",
            "2026-12-27T09:47:44.123456+0100",  # etcd
            "2026-12-27T09:47:44,123456999+01:00",
            "Dec 27 09:47:44.123456",
            "@1798361264.123456999",
        )

    def test_ages(self) -> None:
        """Units may be words."""
        self.assert_means("2026-12-27 11:50", "10 minutes ago", "9min 60 seconds ago")
        self.assert_means("2026-12-26 10:30", "1 day 1.5 hours ago", "25h30m ago")
        self.assert_means("2026-12-27 11:59:59.990", "10ms ago")
        self.assert_means("2026-12-27 10:30", "90m", "1h30m", "1.5h")

    def test_own_output(self) -> None:
        """Each form that e2d prints is read."""
        at = datetime(2026, 12, 27, 8, 47, tzinfo=UTC)
        self.assert_means(
            "2026-12-27 08:47",
            format_time(at),
            to_json(at),
            at.isoformat(),
            at.strftime(TIME_FORMAT),
            age_text(at, NOW),
            "2026-12-27 at 08:47 UTC",  # of certificates
        )

    @slow
    def test_local_times(self) -> None:
        """A printed local time reads back, in each hour of a change of the clocks."""
        days = ["03-08", "03-29", "04-04", "10-03", "10-25", "11-01"]
        starts = [datetime.fromisoformat(f"2026-{day} 00:00Z") for day in days]
        times = [at + timedelta(minutes=30 * n) for at in starts for n in range(48)]
        for zone in (BERLIN, LONDON, CHICAGO, LORD_HOWE, GUAM):
            _set_zone(zone)
            read = [parse_moment(local_time(at), NOW) for at in times]
            self.assertEqual(read, times, zone)

    def test_doubled_hour(self) -> None:
        """Both readings are named, in a form that is accepted."""
        first, second = "2026-10-25T02:30:00+02:00", "2026-10-25T02:30:00+01:00"
        self.assertIn(f"{first} or {second}", self.refusal("2026-10-25 02:30"))
        self.assert_means("2026-10-25 00:30", first)
        self.assert_means("2026-10-25 01:30", second)

    def test_skipped_hour(self) -> None:
        """No clock has shown it."""
        self.assertIn("skip", self.refusal("2026-03-29 02:30"))
        self.assertIn("skip", self.refusal("2026-03-29 02:30 CET"))

    def test_day_or_month(self) -> None:
        """Both readings are named, if they differ."""
        self.assertRegex(self.refusal("03/04/2026"), "2026-03-04.* or 2026-04-03")
        self.assertRegex(self.refusal("03/04/2026 10:00"), "03-04T10.* or 2026-04-03")
        self.assert_means("2026-03-03 09:00", "03/03/2026 10:00")

    def test_date_alone(self) -> None:
        """It could mean either end of the day."""
        self.assertRegex(self.refusal("2026-03-01"), "T00:00:00.* or .*T23:59:59")

    def test_zone_names(self) -> None:
        """Only the name that this machine's zone has at that time is known."""
        for name in ("CST", "IST", "MARS", "CEST"):
            self.assertIn("offset", self.refusal(f"2026-12-01 09:47 {name}"))

    def test_wrong_weekday(self) -> None:
        """Either the weekday or the date is a mistake."""
        self.assertIn("Sunday", self.refusal("Mon 2026-12-27 09:47:44 UTC"))
        self.assertIn("Sunday", self.refusal("Sat Dec 27 09:47:44"))

    def test_weekday_decides(self) -> None:
        """Only one of the two dates is a Friday, so only the hour is missing."""
        refusal = self.refusal("Fri 03/04/2026")
        self.assertIn("2026-04-03T00", refusal)
        self.assertNotIn("2026-03-04", refusal)

    def test_missing_year(self) -> None:
        """Only a date near today needs none; tomorrow never means a year ago."""
        later = datetime(2028, 3, 2, tzinfo=UTC)
        self.assert_means("2027-12-31 22:00", "Dec 31 23:00:00", now=later)
        self.assert_means("2028-02-29 22:00", "Feb 29 23:00:00", now=later)
        self.assertIn("in the future", self.refusal("Dec 28 09:47:44"))
        self.assertIn("add the year", self.refusal("Jul  1 09:47:44"))

    def test_no_times(self) -> None:
        """Nothing is made up, and no part is ignored."""
        for text in (
            "",
            "9:47",
            "09:47 PM",
            "09:47 2026",
            "24:30",
            "2026-12-01 09:47+01:00 UTC",
            "2026-12-01 09:47 PM",
            "1798361264",
            "@1798361264000",
            "1 5m ago",
            "1 month ago",
            "10M ago",
            "26-12-01 09:47",
            "2026-02-30 09:47",
            "2026-12-01 25:47",
            "2026-12-01 09:47 2025",
            "2026-12-01 09:47 UTC+1",
            "2026-12-01 09:47+01:75",
            "0001-01-01 00:00+01:00",
        ):
            self.assertIn("is not a time", self.refusal(text))

    @given(
        st.lists(st.sampled_from([*"019:-+/@.TZ \0", "9999-12-31 ", "Dec ", " ago"]))
    )
    def test_any_text(self, parts: list[str]) -> None:
        """The result is a time or one line, never a traceback."""
        try:
            self.assertLessEqual(parse_moment("".join(parts), NOW), NOW)
        except click.BadParameter as error:
            self.assertTrue(error.message.isprintable())
