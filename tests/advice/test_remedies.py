"""A message remembers where its remedy begins."""

from copy import deepcopy

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import (
    Advice,
    Command,
    apart,
    commands_of,
    converted,
    filled,
    with_remedy,
)

FULL = with_remedy("full; again", "free space")


class RemedyTests(SynchronousTestCase):
    """`with_remedy` and `apart`."""

    def test_whole(self):
        """The message reads as one line."""
        self.assertEqual(FULL, "full; again; free space")

    def test_no_remedy(self):
        """A semicolon alone does not begin a remedy."""
        self.assertEqual(apart(with_remedy("a; b", None)), ("a; b", None))

    def test_passed_on(self):
        """The remedy outlasts an exception, a prefix and a copy."""
        message = deepcopy("disk: " + str(ValueError(FULL)))
        self.assertEqual(apart(message), ("disk: full; again", "free space"))

    def test_converted(self):
        """It outlasts a conversion, which sees a filled remedy in one piece."""
        message = with_remedy("full", filled("set {key}", {"key": "a"}))
        renamed = converted(message, lambda text: text.replace("set a", "set b"))
        self.assertEqual(apart(renamed), ("full", "set b"))

    def test_commands(self):
        """A remedy keeps its commands."""
        status = Command("e2d status")
        _, remedy = apart(with_remedy("full", Advice("run ", status)))
        self.assertEqual(commands_of(remedy), [status])
