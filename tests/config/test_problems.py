"""Tests of `e2d.config.problems`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.problems import quoted


class LoginTests(SynchronousTestCase):
    """A refused value may hold a password."""

    def test_hidden(self) -> None:
        """The login of a URL is not shown."""
        self.assertEqual(quoted("https://me:p@ss@s3.test/"), "`https://***@s3.test/`")

    def test_query(self) -> None:
        """Each URL's query is hidden, also after a URL that has none."""
        text = "a://b c://d?e f://g? h://i?j?k"
        self.assertEqual(quoted(text), "`a://b c://d?*** f://g? h://i?***`")
