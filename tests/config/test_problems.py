"""Tests of `e2d.config.problems`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.problems import quoted


class LoginTests(SynchronousTestCase):
    """A refused value may hold a password."""

    def test_hidden(self) -> None:
        """The login of a URL is not shown."""
        self.assertEqual(quoted("https://me:p@ss@s3.test/"), "`https://***@s3.test/`")
