"""The section ``maintenance``."""

from datetime import time

from twisted.trial.unittest import SynchronousTestCase

from e2d.model.maintenance import DefragMode
from tests.config.loading import beta, loaded, refused


def maintenance(text):
    """The section of a v1beta1 file."""
    return loaded(beta(f"maintenance: {{{text}}}")).maintenance


class MaintenanceTests(SynchronousTestCase):
    """`e2d.config.sections.maintenance`."""

    def test_off(self) -> None:
        """YAML reads the bare word as a boolean. It is the default in old files."""
        self.assertEqual(maintenance("defrag: off").defrag, DefragMode.OFF)
        self.assertEqual(loaded("dataDir: /d").maintenance.defrag, DefragMode.OFF)

    def test_offline(self) -> None:
        """The nearest word would be its opposite."""
        [line] = refused(beta("maintenance: {defrag: offline}"))
        self.assertIn("mean `auto`", line)

    def test_quota_without_unit(self) -> None:
        """No database fits into it."""
        [line] = refused(beta("etcd: {quotaBackendBytes: 2048}"))
        self.assertIn("at least 64Ki", line)

    def test_window(self) -> None:
        """It includes its start and not its end, and may span midnight."""
        hours = [time(hour) for hour in (1, 2, 4, 5, 23)]
        for text, inside in (
            ("2:00-05:00", [2, 4]),
            ("22:00-24:00", [23]),
            ("23:00-02:00", [1, 23]),
        ):
            window = maintenance(f"window: '{text}'").window
            self.assertEqual([each.hour for each in hours if each in window], inside)

    def test_wrong_window(self) -> None:
        """The message has an example."""
        for text in "2-5", "02:00-25:00", "02:00-02:00", "02:00", "[a]":
            [line] = refused(beta(f"maintenance:\n  window: {text}"))
            self.assertIn("02:00-05:00", line)
