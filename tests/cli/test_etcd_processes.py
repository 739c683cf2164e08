"""etcd's flags are read as Go reads them."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.init.etcd_processes import flags_in, is_on, number_in


class FlagTests(SynchronousTestCase):
    """The expected values are those of Go's packages ``flag`` and ``strconv``."""

    def test_negative_value(self) -> None:
        """A negative number is a value, and not the next flag."""
        flags = flags_in(["--quota-backend-bytes", "-1", "-pre-vote", "--auto-tls"])
        expected = {"quota-backend-bytes": "-1", "pre-vote": "true", "auto-tls": "true"}
        self.assertEqual(flags, expected)

    def test_booleans(self) -> None:
        """A flag that is given may still be off."""
        flags = {"a": "false", "b": "F", "c": "0", "d": "T", "e": "1"}
        self.assertEqual([name for name in "abcdef" if is_on(flags, name)], ["d", "e"])

    def test_numbers(self) -> None:
        """A prefix chooses the base."""
        texts = ("0", "10", "010", "0x10", "1_000", "-1", "8G", "09")
        expected = [0, 10, 8, 16, 1000, -1, None, None]
        self.assertEqual(list(map(number_in, texts)), expected)
