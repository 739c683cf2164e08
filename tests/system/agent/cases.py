"""Test cases that look at an agent's status and into its store."""

import json
from urllib.request import ProxyHandler, Request, build_opener

from tests.harness.nodes.agents import SECONDS, AgentTestCase
from tests.harness.watching import until

BOTH = {"first": "1", "second": "2"}
BUMP = ("--bump-revision=1000000000", "--mark-compacted")
NOT_ITS_WORK = r"pid 0|safe to stop|gossip|would take|voters up|etcd's process|serving"


def page_of(agent):
    """What a browser gets."""
    asked = Request(f"http://127.0.0.1:{agent.api}/", None, {"Accept": "text/html"})
    with build_opener(ProxyHandler({})).open(asked, timeout=SECONDS) as page:
        return page.read().decode()


class StatusCase(AgentTestCase):
    """Compares all forms of the status."""

    def says(self, agent, words, *, current):
        """Wait for a verdict and for words in the JSON; return ``e2d status``."""

        def matches(status):
            return status["ready"] is current and words in json.dumps(status)

        agent.wait_status(f"it says {words}", matches, SECONDS)
        text = agent.command("status", "-v")
        self.assertRegex(text, "^backups current" if current else "^backups AT RISK")
        self.assertNotRegex(text + agent.command("why"), NOT_ITS_WORK)
        self.assertEqual(agent.get("/healthz")[0], 200)
        self.assertEqual(agent.get("/readyz")[0], 200 if current else 503)
        metrics = agent.get("/metrics")[1]
        self.assertIn(f"\ne2d_backups_current {current:d}", metrics)
        self.assertNotRegex(metrics, "safe_to_stop|etcd_child|etcd_ready|e2d_restore")
        verdict = f"The backups are {'current' if current else 'at risk'}."
        until("the page, which is cached, agrees", lambda: verdict in page_of(agent))
        self.assertNotIn("Traceback", agent.log())
        return " ".join(text.split())


class StoreCase(AgentTestCase):
    """Looks into the store."""

    def files(self):
        """All that the store holds."""
        return {e: e.read_bytes() for e in self.store.rglob("*") if e.is_file()}

    def await_generation(self, number, agent) -> None:
        """Wait until that one has a snapshot, and a change after it."""
        pattern = f"*/{number:06d}-*/changes/*.log"

        def is_logged():
            self.put("tick", "x")
            return any(self.store.glob(pattern))

        until(f"generation {number} has a log", is_logged, SECONDS, 1)
        self.stored(self.put("tick", "last"), agent)
