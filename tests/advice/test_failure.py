"""Tests of `e2d.advice.failure`."""

import errno
import socket

from twisted.internet import error as twisted
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.failure import MAX_ERROR_LENGTH, Cause, Failure, cause_of


def wrapping(inner: Exception, text: str) -> Exception:
    """An error that hides another behind its own words."""
    outer = RuntimeError(text)
    outer.__cause__ = inner
    return outer


class CauseTests(SynchronousTestCase):
    """An error is recognized."""

    def test_number_outranks_words(self):
        """The words may be those of a path, or of a library's guess."""
        inner = OSError(errno.EROFS, "?", "/connection refused")
        self.assertIs(cause_of(wrapping(inner, "timed out")), Cause.READ_ONLY)

    def test_handled_error(self):
        """The error that was being handled is not the cause of the next one."""
        error = OSError(errno.EROFS, "?")
        error.__context__ = OSError(errno.ENOENT, "?")
        self.assertIs(cause_of(error), Cause.READ_ONLY)

    def test_class(self):
        """The resolver's numbers are not those of the system."""
        inner = socket.gaierror(errno.ENOENT, "?")
        self.assertIs(cause_of(wrapping(inner, "no endpoint")), Cause.NAME_NOT_FOUND)

    def test_twisted(self):
        """It has classes of its own, and keeps the system's error in an attribute."""
        taken = twisted.CannotListenError("", 1, OSError(errno.EADDRINUSE, "?"))
        self.assertIs(cause_of(taken), Cause.PORT_IN_USE)
        self.assertIs(cause_of(twisted.ConnectionRefusedError()), Cause.REFUSED)
        self.assertIs(cause_of(twisted.TimeoutError()), Cause.TIMED_OUT)

    def test_words(self):
        """Etcd's errors arrive as text."""
        text = "failed to open database error=cannot allocate memory"
        self.assertIs(cause_of(text), Cause.NO_MEMORY)
        self.assertIsNone(cause_of("crc mismatch"))

    def test_cycle(self):
        """Errors that wrap each other end the search."""
        error = ValueError()
        error.__cause__ = wrapping(error, "outer")
        self.assertIsNone(cause_of(error))


class FailureTests(SynchronousTestCase):
    """A failed call is described."""

    def test_known(self):
        """The cause is named, the innermost error quoted, and the remedy filled in."""
        error = wrapping(OSError(errno.ENOENT, "No such file"), "upload failed")
        failure = Failure.of(error, "write to", "/{store}", "snapshot.file")
        self.assertEqual(
            str(failure), 'cannot write to /{store}: it does not exist ("No such file")'
        )
        self.assertEqual(
            failure.remedy, "create or mount /{store}, or correct snapshot.file"
        )

    def test_unknown(self):
        """What was tried is said, and nothing is guessed."""
        failure = Failure.of(ValueError("odd"), "query", "n3")
        self.assertEqual(
            (str(failure), failure.remedy), ('cannot query n3: "odd"', None)
        )

    def test_outside_text(self):
        """It stays one short line inside its quotes."""
        text = str(Failure.of('a"\n\x1b' + "b" * 9999, "query", "n3"))
        self.assertTrue(text.startswith("cannot query n3: \"a' ?b"), text)
        self.assertLess(len(text), MAX_ERROR_LENGTH + 30)

    def test_since(self):
        """A call that keeps failing keeps its time, even if the error changes."""
        first = Failure.of("one", "query", "n3").following(None, 5.0)
        self.assertEqual(
            Failure.of("two", "query", "n3").following(first, 9.0).since, 5.0
        )

    def test_every_remedy(self):
        """Each template has only the known names."""
        for cause in Cause:
            self.assertTrue(Failure(action="a", target="b", cause=cause).remedy)
