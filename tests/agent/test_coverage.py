"""Tests of `e2d.agent.coverage`."""

from types import SimpleNamespace

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.agent.coverage import CoverageCheck


def check_of(version, snapshot_minor=0):
    """The check beside that etcd, whose newest snapshot has that minor version."""
    observation = SimpleNamespace(
        status=SimpleNamespace(version=version),
        keys=SimpleNamespace(snapshot=SimpleNamespace(etcd_minor=snapshot_minor)),
    )
    loop = SimpleNamespace(
        last_situation=lambda: SimpleNamespace(observation=observation)
    )
    return CoverageCheck(clock=Clock(), loop=loop, client=None)


class VersionTests(SynchronousTestCase):
    """Only versions that a restore accepts are covered."""

    def test_supported(self) -> None:
        """The oldest and the newest."""
        self.assertIsNone(check_of("3.4.0").problem())
        self.assertIsNone(check_of("3.7.5", 6).problem())

    def test_unsupported(self) -> None:
        """The older of the two programs has to be upgraded."""
        self.assertEqual(check_of("3.3.25").problem().remedy, "upgrade etcd")
        self.assertEqual(check_of("3.99.0-alpha.0").problem().remedy, "upgrade e2d")

    def test_just_upgraded(self) -> None:
        """The newest snapshot must be of a supported version too."""
        self.assertIn("etcd 3.3,", check_of("3.4.23", 3).problem().text)

    def test_not_checked_yet(self) -> None:
        """Nothing is promised for an etcd that may have v2 keys, until it was asked."""
        self.assertIn("v2", check_of("3.5.16").doubt())
        self.assertIsNone(check_of("3.6.0").doubt())
