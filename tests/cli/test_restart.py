"""The question of ``e2d restart``."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.control import _restart_question
from e2d.status.document import status_of
from tests.api.page.samples import HEALTHY


class QuestionTests(SynchronousTestCase):
    """The command may have been pasted on the wrong node."""

    def test_risk(self) -> None:
        """The question names the node, and says if the quorum depends on it."""
        for is_safe in (True, False):
            status = status_of(evolve(HEALTHY, safe_to_stop=is_safe))
            self.assertIn(f"on {HEALTHY.node.name}?", _restart_question(status))
            self.assertEqual("quorum" in _restart_question(status), not is_safe)
