"""A real daemon passes its events to a command and to a URL."""

from __future__ import annotations

import json
import signal
import sys

from tests.docs.pages import blocks
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.monitoring.hooks import SECRET, Webhook, appending_to, events_in
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.watching import is_running, until
from tests.options import long


@on_newest_line
class HookTests(DaemonTestCase):
    """The key ``hooks``."""

    def test_command_and_url(self, etcd: EtcdLine) -> None:
        """Both get events, a reload adds a hook, and no output has the URL."""
        node, chat = self.daemon(etcd), Webhook()
        self.addCleanup(chat.close)
        log, listed = node.root / "events", node.root / "endpoints"
        (script,) = blocks("hooks", "python")
        (node.root / "write").write_text(script)
        write = [sys.executable, str(node.root / "write"), str(listed)]
        hooks = [
            {"command": appending_to(log)},
            {"command": write, "events": ["endpoints-changed"]},
        ]
        node.configure(hooks=hooks)
        node.serve()
        until("the manual's hook has written its file", listed.exists)
        self.assertEqual(listed.read_text(), f"http://{node.endpoint}\n")

        chat.status = 500
        node.configure(hooks=[*hooks, {"url": chat.url}])
        node.send(signal.SIGHUP)
        node.wait_status("a warning", lambda it: "E2D-W48" in str(it["warnings"]))
        shown = [node.get(path)[1] for path in ("/status", "/metrics", "/events")]
        self.assertIn("hook 3 (a URL) fails: the server answered HTTP 500", shown[0])
        self.assertIn('e2d_hook_failures_total{hook="1"} 0.0', shown[1])
        self.assertRegex(shown[1], r'e2d_hook_failures_total{hook="3"} [1-9]')
        chat.status = 200
        node.wait_status("no warning", lambda it: "E2D-W48" not in str(it["warnings"]))

        self.assertEqual(node.e2d("pause", "--for", "1h").code, 0)
        until("the pause is reported", lambda: len(events_in(log)) == 2)
        self.assertEqual(json.loads(node.get("/events")[1])["events"], events_in(log))
        self.assertEqual(node.stop(), 0)
        posted = {each["id"]: each["event"] for _, _, each in chat.requests}
        self.assertEqual([*posted.values()], ["endpoints-changed", "maintenance-began"])
        shown += [node.log(), node.e2d("config", "show").out]
        self.assertIn("url: '***'", shown[-1])
        self.assertNotIn(SECRET, "".join(shown))


@long
@on_newest_line
class ReexecTests(DaemonTestCase):
    """``e2d reexec`` while a command runs."""

    def test_command_ends(self, etcd: EtcdLine) -> None:
        """It would have no time limit, and could write old endpoints over new ones."""
        node = self.daemon(etcd)
        pids = node.root / "pids"
        pids.touch()
        script = 'echo $$ >> "$0"; exec sleep 60'
        node.configure(hooks=[{"command": ["sh", "-c", script, str(pids)]}])
        node.serve()
        until("the command runs", pids.read_text)
        self.assertEqual(node.e2d("reexec").code, 0)
        until("it runs again", lambda: len(pids.read_text().split()) > 1)
        self.assertFalse(is_running(int(pids.read_text().split()[0])))
