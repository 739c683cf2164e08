"""The warnings about a configuration, across reloads."""

from queue import SimpleQueue
from threading import Event

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.config import HostFacts, load
from e2d.model.codes import Code
from e2d.tap import settings
from tests.options import scaled

HOST = HostFacts(host_ip="127.0.0.1")


class ReloadTests(SynchronousTestCase):
    """The disk with the secrets hangs."""

    def test_hanging_file(self) -> None:
        """The status still answers, says what it waits for, and then catches up."""
        calls = SimpleQueue()
        clock = Clock()
        clock.callFromThread = lambda *call: calls.put(call)
        running = settings.Settings(clock, load("{}", source="", host=HOST))
        before = running.warnings()
        answers = Event()

        def hang(_configuration):
            self.assertTrue(answers.wait(scaled(10)), "the reactor was blocked")
            return ()

        self.patch(settings, "password_file_warnings", hang)
        plain = load("snapshot: {file: 'file:///b/'}", source="", host=HOST)
        running.use(plain)
        self.assertEqual(running.warnings(), before)
        clock.advance(60)
        self.assertIn("hangs", running.warnings()[-1].remedy)
        answers.set()
        function, result = calls.get(timeout=scaled(10))
        function(result)
        codes = [warning.code for warning in running.warnings()]
        self.assertIn(Code.NOT_ENCRYPTED, codes)
        self.assertIn("apiVersion", str(running.warnings()))
        self.assertNotIn("hangs", str(running.warnings()))
