"""A busy control plane with an agent beside its etcd, and a watch on all its keys."""

import json
import subprocess
import threading
import time
from base64 import b64decode
from itertools import filterfalse

from tests.harness.children import dying_with_parent
from tests.harness.kubernetes.control_plane import (
    SETTLING,
    Kubernetes,
    kubernetes_missing,
)
from tests.harness.kubernetes.scenes.background import (
    BUSY,
    EverySecond,
    Kubelets,
    Noise,
)
from tests.harness.kubernetes.scenes.recording import ROOT, Mistake, Recording, Row
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.watching import until


def is_noise(key):
    """Whether the key changes all the time, whatever the scenes do."""
    parts = key.decode().removeprefix(ROOT).split("/")
    return parts[0] in {"events", "leases"} or any(name in parts for name in BUSY)


class BusyClusterCase(AgentTestCase):
    """Has `kube`, its `scheduler`, the agent `node`, and a growing `recording`."""

    skip = kubernetes_missing()

    def setUp(self) -> None:
        """Start them all."""
        (self.node,) = self.guarded(*self.plain())
        self.recording = Recording([], {})
        self._watch()
        self.kube = Kubernetes(self.etcds.directory / "kube")
        self.addCleanup(self.kube.close)
        self.kube.serve([self.node.endpoint], None, f"--etcd-prefix={ROOT[:-1]}")
        self.kube.control()
        self.scheduler = self.kube.schedule()
        self._threads = []
        for work in (Kubelets, Noise):
            self._threads.append(thread := EverySecond(work(self.kube).turn))
            self.addCleanup(thread.stop)

    def _watch(self) -> None:
        etcdctl = [self.etcds.line.binary("etcdctl"), "--endpoints", self.node.endpoint]
        command = [*etcdctl, "watch", "--prefix", ROOT, "--rev=1", "-w=json"]
        process = subprocess.Popen(dying_with_parent(command), stdout=subprocess.PIPE)

        def read() -> None:
            with process:
                for line in process.stdout:
                    events = json.loads(line)["Events"]
                    self.recording.rows.extend(_row(event["kv"]) for event in events)

        thread = threading.Thread(target=read)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(process.kill)

    def revision(self):
        """The current one of etcd."""
        return self.ctl("get", "none")["header"]["revision"]

    def await_quiet(self, seconds) -> None:
        """Wait until there has been nothing but noise for so long."""

        def is_quiet():
            for thread in self._threads:
                thread.check()
            rows = self.recording.rows
            last = next(row for row in reversed(rows) if not is_noise(row.key))
            return rows[-1].seconds - last.seconds > seconds

        until("only the noise goes on", is_quiet, SETTLING, 0.5)

    def install(self, kinds):
        """Install the applications of those scenes, and return the scenes."""
        scenes = [kind(self.kube, self.etcds.directory) for kind in kinds]
        for scene in scenes:
            scene.install()
        for scene in scenes:
            scene.await_pods(scene.pods)
        return scenes

    def blunder(self, scene):
        """Make the mistake, wait for its consequences, and return the `Mistake`."""
        before = self.revision()
        scene.blunder()
        if scene.pods_left is None:
            state = self.recording.state(before)
            inside = (key for key in state if scene.namespaces[0].encode() in key)
            return Mistake(
                before, self.revision(), frozenset(filterfalse(is_noise, inside))
            )
        scene.await_pods(scene.pods_left)
        self.await_quiet(3)
        deletes = {
            row.key: row.revision
            for row in self.recording.rows
            if row.revision > before and row.is_delete and not is_noise(row.key)
        }
        lost = frozenset(deletes).intersection(self.recording.state(before))
        return Mistake(before, max(deletes.values()), lost)


def _row(item):
    return Row(
        round(time.time(), 3),  # noqa: TID251 - real time
        item["mod_revision"],
        b64decode(item["key"]),
        b64decode(item.get("value", "")),
        *(item.get(name, 0) for name in ("create_revision", "version", "lease")),
    )
