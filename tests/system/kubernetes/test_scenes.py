"""
Common mistakes in a busy Kubernetes, each undone by the first command of its history.

All controllers keep running. ``E2D_SCENES=helm,crd`` runs only those scenes, and
``SCENE_ROUNDS=20`` repeats them, since they are races.
"""

import json
import os
import re

from tests.harness.kubernetes.control_plane import SCHEDULER, SETTLING
from tests.harness.kubernetes.scenes.background import BUSY
from tests.harness.kubernetes.scenes.case import BusyClusterCase, is_noise
from tests.harness.kubernetes.scenes.mistakes import (
    SCENES,
    Recreated,
    Terminating,
    Together,
)
from tests.harness.kubernetes.scenes.recording import DERIVED
from tests.harness.machines.network import HERE
from tests.harness.manual.pages import shell_at
from tests.harness.watching import until
from tests.options import long

PAUSE = 15
"""Seconds between two scenes. The namespace controller waits 5 before it deletes."""

DISCOVERY = 30
"""Seconds until a running garbage collector knows of a new CRD."""

KINDS = (
    "all,configmaps,secrets,serviceaccounts,controllerrevisions,"
    "namespaces,clusterroles,clusterrolebindings,crds"
)

ROUNDS = int(os.environ.get("SCENE_ROUNDS", "1"))


@long
class SceneTests(BusyClusterCase):
    """One control plane serves all scenes, so later ones have a history of undos."""

    timeout = 3600 * ROUNDS

    def test_scenes(self) -> None:
        """All objects return and stay, no others do, and upgrades work."""
        kinds = {kind.name: kind for kind in (*SCENES, Terminating)}
        names = os.environ.get("E2D_SCENES", ",".join(kinds)).split(",")
        scenes = self.install(kinds[name] for name in names)
        self.repeat(scenes, scenes)

    def test_together(self) -> None:
        """One command undoes them all. A round takes as long as its slowest scene."""
        scenes = self.install(SCENES)
        self.repeat([Together(scenes)], scenes)

    def repeat(self, played, scenes) -> None:
        """Play all rounds, and then upgrade the applications."""
        self.await_quiet(DISCOVERY)
        self.transcript = []
        self.addCleanup(self.tell)
        for scene in played * ROUNDS:
            self.play(scene)
            print("undone:", scene.name, flush=True)  # noqa: T201 - for people
        for scene in scenes:
            scene.deploy(2)
        for scene in scenes:
            scene.await_pods(scene.pods, version=2)

    def play(self, scene) -> None:
        """Make the mistake, undo it, and give the controllers time to object."""
        scene.precede()
        objects = self.objects()
        mistake = self.blunder(scene)
        command = self.first_command(scene)
        self.assertEqual("--overwrite" in command, Recreated in map(type, scene.parts))

        began = self.revision()
        printed = self.typed(command)
        self.assertNotIn("STOP", printed)
        if isinstance(scene, Terminating):  # it may go on after the history was read
            printed = printed.replace("WARNING: --until cuts", "")
        else:
            self.assert_put_back(mistake, began)
        self.assertNotIn("WARNING", printed)
        self.assert_only_undone(mistake, began, self.revision())
        self.await_garbage_collector()
        self.await_quiet(PAUSE)

        now = self.objects()
        self.assertEqual((objects - now, now - objects), (set(), set()), scene.name)
        scene.await_pods(scene.pods)
        until(
            "the Services lead to the pods",
            lambda: all(map(self.are_served, scene.parts)),
            SETTLING,
            1,
        )
        self.assert_addresses_allocated()
        self.assertIsNone(self.scheduler.poll(), self.kube.output(SCHEDULER)[-2000:])

    def first_command(self, scene):
        """The first one that the history prints."""
        self.stored(self.revision(), self.node)
        history = self.typed("e2d keys history --kubernetes --since 2m")
        names = "|".join(part.namespaces[0] for part in scene.parts)
        self.assertRegex(history.partition("e2d keys restore")[0], names)
        return re.search("e2d keys restore .*", history)[0]

    def written(self, began, ended):
        """The rows between two revisions."""
        rows = self.recording.rows
        until("the watch is there", lambda: rows[-1].revision > ended)
        return [row for row in rows if began < row.revision <= ended]

    def assert_put_back(self, mistake, began) -> None:
        """All lost keys got their old values, except the derived ones."""
        past = self.recording.state(mistake.before)
        rows = {(row.key, row.value) for row in self.written(began, self.revision())}
        missing = {key for key in mistake.deleted if (key, past[key].value) not in rows}
        self.assertEqual(missing, set(filter(DERIVED.search, mistake.deleted)))

    def assert_only_undone(self, mistake, began, ended) -> None:
        """No other keys changed, but for those that Kubernetes derives."""
        # The noise repeats no value, and deletes only these.
        passing = re.compile(
            rb"/(configmaps/ci/build-|(pods|jobs|replicasets)/office/)"
        )
        old = {(row.key, row.value) for row in self.written(0, began)}
        for row in self.written(began, ended):
            if not is_noise(row.key):
                self.assertTrue(
                    row.key in mistake.deleted or DERIVED.search(row.key), row.key
                )
            elif row.is_delete and b"/events/" not in row.key:
                self.assertRegex(row.key, passing)
            elif row.version == 1:
                self.assertFalse((row.key, row.value) in old, f"{row.key} came back")

    def are_served(self, scene):
        """Whether the endpoints are exactly the Deployments' pods."""
        pods = scene.kubectl("get", "pods", "-l=app!=db", "-o=jsonpath={..podIP}")
        served = scene.kubectl("get", "endpointslices", "-o=jsonpath={..addresses[0]}")
        return sorted(pods.split()) == sorted(served.split())

    def assert_addresses_allocated(self) -> None:
        """No Service's address can be given to another."""
        kubectl = self.kube.kubectl
        used = kubectl("get", "services", "-A", "-o=jsonpath={..clusterIP}")
        allocated = kubectl("get", "ipaddresses", "-o=jsonpath={..metadata.name}")
        self.assertEqual(set(used.split()) - set(allocated.split()), set())

    def objects(self):
        """Kind, namespace, name and UID of the live objects that are not derived."""
        custom = self.kube.kubectl("get", "crds", "-o=jsonpath={..metadata.name}")
        kinds = ",".join([KINDS, *custom.split()])
        found = json.loads(self.kube.kubectl("get", kinds, "-A", "-o=json"))
        return {
            (item["kind"], metadata.get("namespace"), metadata["name"], metadata["uid"])
            for item in found["items"]
            if (metadata := item["metadata"]).get("namespace") not in BUSY
            and "deletionTimestamp" not in metadata
            and item["kind"] != "Pod"
            and (item["kind"], metadata.get("namespace")) != ("ReplicaSet", "east")
        }

    def await_garbage_collector(self) -> None:
        """It is at work when it has deleted an orphan."""
        path = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
        owner = {"apiVersion": "v1", "kind": "Secret", "name": "none", "uid": "none"}
        request = self.kube.request
        request("POST", path, metadata={"name": "orphan", "ownerReferences": [owner]})
        until("it is gone", lambda: not request("GET", f"{path}/orphan"), SETTLING, 1)

    def typed(self, line):
        """Run a command, which has to succeed, and say yes; what it printed."""
        if not re.search(" (-c|--config) ", line):
            line += f" -c {self.node.config}"
        done = shell_at(HERE, self.node.root, self.node.environment())(line)
        self.transcript.append(f"$ {line}\n{done.stdout}")
        self.assertEqual(done.returncode, 0)
        return done.stdout

    def tell(self) -> None:
        """Print the last commands of a test that failed."""
        if not self._passed:
            print(*self.transcript[-2:], sep="\n", flush=True)  # noqa: T201 - for people
