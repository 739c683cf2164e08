"""Tests of `e2d.tap.twistd`. Real starts are in ``test_failed_starts.py``."""

from __future__ import annotations

from io import StringIO

from twisted.logger import (
    LegacyLogObserverWrapper,
    Logger,
    LogPublisher,
    textFileLogObserver,
)
from twisted.python import log  # noqa: TID251 - twistd's syslog observer uses it
from twisted.trial.unittest import SynchronousTestCase

from e2d.tap.twistd import Twistd


class LogTests(SynchronousTestCase):
    """`Twistd.hide_details`."""

    def written(self, **options: object) -> list[str]:
        """The words that reach a file, which are also those that reach syslog."""
        twistd, file, syslog = Twistd({"nodaemon": True, **options}), StringIO(), []
        publisher = LogPublisher(
            twistd.hide_details,
            textFileLogObserver(file),
            LegacyLogObserverWrapper(lambda e: syslog.append(log.textFromEventDict(e))),
        )
        legacy = log.LogPublisher(publisher, publisher)
        legacy.msg("uid")
        with twistd.starting():
            legacy.msg("port")
        for name in ("e2d", "twisted"):
            logger = Logger(namespace=f"{name}.x", observer=publisher)
            logger.debug(f"{name}-debug")
            logger.info(f"{name}-info")
            logger.warn(f"{name}-warn")
        words = [line.split()[-1] for line in file.getvalue().splitlines()]
        self.assertEqual(words, [text for text in syslog if text is not None])
        return words

    def test_levels(self) -> None:
        """They are those of ``e2d run``, and twistd's report of its user stays."""
        expected = ["uid", "e2d-info", "e2d-warn", "twisted-warn"]
        self.assertEqual(self.written(), expected)

    def test_own_logger(self) -> None:
        """The observer of ``--logger`` gets every event."""
        self.assertEqual(len(self.written(logger=object)), 8)
