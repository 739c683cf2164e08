"""The agent's static pod, before a real API server."""

from __future__ import annotations

import json

import yaml

from tests.harness.kubernetes.control_plane import Kubernetes, kubernetes_missing
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.packaging.image import POD
from tests.options import long

CREATE = ("create", "--validate=strict", "--warnings-as-errors", "-o", "json", "-f-")


@long
class StaticPodTests(AgentTestCase):
    """packaging/agent/static-pod.yaml."""

    def test_valid(self) -> None:
        """It is accepted as a kubelet's mirror pod, unlike a misspelled one."""
        if why := kubernetes_missing():
            self.skipTest(why)
        (member,) = self.plain()
        kubernetes = Kubernetes(self.etcds.directory / "kubernetes")
        self.addCleanup(kubernetes.close)
        kubernetes.serve([str(member.client)], None)
        mirror = POD.replace(
            "\nspec:\n",
            "\n  annotations: {kubernetes.io/config.mirror: x}\nspec:\n  nodeName: a\n",
        )
        wrong = kubernetes.attempt(*CREATE, given=mirror.replace("drop:", "drops:"))
        self.assertIn("unknown field", wrong.stderr)
        pod = json.loads(kubernetes.kubectl(*CREATE, given=mirror))
        self.assertEqual(pod["status"]["qosClass"], "Burstable")

    def test_probe(self) -> None:
        """The probe passes while etcd is down, and fails without the agent."""
        (member,) = self.plain()
        member.kill()
        socket = str(self.etcds.directory / "e2d.sock")
        agent = self.agent(member)
        agent.configure(api={**agent.keys["api"], "socket": socket})
        (container,) = yaml.safe_load(POD)["spec"]["containers"]
        probe = container["livenessProbe"]["exec"]["command"]
        probe[probe.index("--unix-socket") + 1] = socket
        self.assertNotEqual(agent.run(*probe).code, 0)
        agent.start()
        agent.wait_status("it has missed etcd", lambda status: status["plan"]["code"])
        self.assertEqual(agent.run(*probe).code, 0)
