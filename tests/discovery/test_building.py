"""Tests of `e2d.discovery.building`."""

from random import Random

from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.discovery.building import Discovery
from e2d.discovery.http import http_failure
from e2d.discovery.last_answer import LastAnswerFile
from e2d.discovery.service import DiscoveryService


class WarningTests(SynchronousTestCase):
    """The warning about a failed lookup."""

    def test_remedy(self) -> None:
        """The text names the cause, and the remedy is apart from it."""

        def refuse():
            raise http_failure("HTTP 401", 401)

        clock = Clock()
        lookups = DiscoveryService(
            clock=clock,
            run_in_pool=maybeDeferred,
            make_source=refuse,
            last_answer=LastAnswerFile(self.mktemp()),
            interval=30.0,
            random=Random(1),
        )
        lookups.startService()
        self.addCleanup(lookups.stopService)
        clock.advance(0)
        (warning,) = Discovery(children={}, lookups=lookups).warnings()
        self.assertRegex(warning.text, "401: the credentials are refused$")
        self.assertRegex(warning.remedy, "^check the credentials")
        self.assertTrue(lookups.report().refused)
