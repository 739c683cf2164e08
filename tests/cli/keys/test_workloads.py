"""Pods, Jobs and running controllers in ``e2d keys restore``, on a simulated etcd."""

import json

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import Selection
from e2d.cli.terminal import Failed
from e2d.undo.kubernetes.envelope import read_document, read_envelope
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.status import as_pending, as_succeeded, with_status_of
from e2d.undo.temporary_files import UndoError
from tests.cli.keys.restores import (
    CLAIM,
    DATABASE,
    OLD_DISK,
    ROOT,
    SET,
    SHOP,
    RestoreCase,
)
from tests.harness.kubernetes.scenes.recording import recorded
from tests.undo.controllers import POD as WITH_CLAIM
from tests.undo.documents import stored

POD = "pods/shop/a"
JOB = "jobs/shop/job"
NAMED = Selection(ROOT + POD.encode(), is_prefix=False)
MARK = {"deletionTimestamp": "now"}
ENDING = {"namespaces/shop": stored("Namespace", "shop", **MARK)}


def pod(uid="a", owner=None, phase="Running", **metadata):
    """One that has a node and an address."""
    status = {"phase": phase, "podIP": "10.0.0.1", "qosClass": "BestEffort"}
    return stored("Pod", uid, owner, {"nodeName": "n"}, status, **metadata)


def job(condition=None, **spec):
    """One that is active, or has a condition."""
    ended = {"conditions": [{"type": condition, "status": "True"}]}
    return stored("Job", "job", None, spec, ended if condition else {"active": 1})


class PodTests(RestoreCase):
    """No pod is replaced or revived behind its kubelet's back."""

    def test_applied_again(self) -> None:
        """The new pod is left to the garbage collector, whatever is selected."""
        shop = Kubernetes(ROOT, namespaces=(b"shop",))
        for selection in (shop, Selection(ROOT, is_prefix=True)):
            self.lose(DATABASE | {POD: pod(owner="StatefulSet/db")})
            new = pod("b", "StatefulSet/new")
            self.put({SET: stored("StatefulSet", "new"), POD: new})
            said = self.restore(selection, overwrite=True, until=None)
            self.assertIn("Leave to Kubernetes: 1", said)
            self.assertEqual((self.get(SET), self.get(POD)), (DATABASE[SET], new))

    def test_named(self) -> None:
        """It is restored, but not in the place of one that runs."""
        self.put(DATABASE)
        self.lose({POD: pod(owner="StatefulSet/db")})
        self.put({POD: pod("b")})
        said = self.restore(NAMED, Failed, overwrite=True)
        self.assertIn("kubectl delete pod -n shop a", said)
        self.put({POD: None})
        self.assertIn("Done: put back 1", self.restore(NAMED))

    def test_terminating(self) -> None:
        """A bare one comes back when it is gone, without its old status."""
        self.lose({POD: pod()}, {POD: pod(**MARK)})
        self.assertIn("have not stopped", self.restore(fails=Failed))
        self.clock.callLater(30, self.put, {POD: None})
        self.restore()
        status = json.loads(self.get(POD))["status"]
        self.assertEqual(status, {"phase": "Pending", "qosClass": "BestEffort"})

    def test_not_restarted(self) -> None:
        """It comes last, when its kubelet has collected the dead containers."""
        once = stored("Pod", "a", None, {"nodeName": "n", "restartPolicy": "Never"})
        self.lose(DATABASE | {POD: once})
        seen = []
        self.clock.callLater(70, lambda: seen.extend(map(self.get, (SET, POD))))
        self.assertIn("may run again", self.restore())
        self.assertEqual([*seen, self.get(POD)], [DATABASE[SET], None, once])

    def test_node_deleted(self) -> None:
        """Kubernetes fails it before it deletes it. It starts again."""
        spec = {"nodeName": "n", "restartPolicy": "Never"}
        condition = {"type": "DisruptionTarget", "status": "True"}
        failed = {"phase": "Failed", "conditions": [condition]}
        self.good = self.put(
            {POD: stored("Pod", "a", None, spec, {"phase": "Running"})}
        )
        self.put({POD: stored("Pod", "a", None, spec, failed)})
        self.last = self.put({POD: None})
        self.restore()
        self.assertIn(b"Pending", self.get(POD))

    def test_unknown(self) -> None:
        """That of an operator is named, and so is an encrypted one."""
        for value in (pod(owner="Cluster/c"), b"k8s:enc:1"):
            self.lose({"a.io/clusters/shop/c": stored("Cluster", "c"), POD: value})
            self.assertRegex(self.restore(), f"belong to an operator.*{POD}")
            self.assertIsNone(self.get(POD))

    def test_own_endpoints(self) -> None:
        """Those that a person wrote come back."""
        self.lose({"services/endpoints/shop/a": stored("Endpoints", "a")})
        self.assertIn("put back 1", self.restore())


class JobTests(RestoreCase):
    """No Job repeats unannounced."""

    def lose_job(self, *later, **spec) -> None:
        """Delete a Job with its pod. Some writes follow the pod's mark."""
        self.good = self.put({JOB: job(**spec), POD: pod(owner="Job/job")})
        for objects in ({POD: pod(owner="Job/job", **MARK)}, *later):
            self.put(objects)
        self.last = self.put({JOB: None, POD: None})

    def test_failed_by_deletion(self) -> None:
        """It runs again, and can be left out."""
        self.lose_job({JOB: job("Failed")})
        self.assertRegex(self.restore(), f"run again.*\n.*--exclude /registry/{JOB}")
        self.assertEqual(self.get(JOB), job())

    def test_ended_before(self) -> None:
        """It keeps its outcome."""
        for outcome in ("Complete", "Failed"):
            self.lose({JOB: job()}, {JOB: job(outcome)})
            self.last = self.put({JOB: None})
            self.assertNotIn("WARNING", self.restore())
            self.assertEqual(self.get(JOB), job(outcome))

    def test_pod_succeeded(self) -> None:
        """That finishes it, unless it needs more."""
        success = {POD: pod(owner="Job/job", phase="Succeeded", **MARK)}
        self.lose_job(success, completions=2)
        self.assertIn("may run again", self.restore())
        self.lose_job(success, completionMode="Indexed")
        self.assertIn("Finished since", self.restore())
        status = json.loads(self.get(JOB))["status"]
        self.assertEqual(status, {"succeeded": 1, "completedIndexes": "0"})

    def test_succeeds_meanwhile(self) -> None:
        """The restore waits for the pod, and then looks at its end."""
        marked = {POD: pod(owner="Job/job", **MARK)}
        self.lose({JOB: job(), POD: pod(owner="Job/job")}, marked)
        success = {POD: pod(owner="Job/job", phase="Succeeded", **MARK)}
        self.clock.callLater(20, self.put, success)
        self.clock.callLater(21, self.put, {POD: None})
        self.assertRegex(self.restore(), "(?s)may run again.*Finished since.*Done")
        self.assertEqual(json.loads(self.get(JOB))["status"], {"succeeded": 1})


class ControllerTests(RestoreCase):
    """What is said while they run."""

    def test_large_tree(self) -> None:
        """The first line says what to stop, and the last what to start."""
        owned = {
            f"secrets/shop/{n}": stored("Secret", str(n), "StatefulSet/db")
            for n in range(128)
        }
        self.lose(DATABASE | owned)
        self.assertRegex(
            self.restore(),
            r"(?s)\ASTOP.*129 keys.\nWhen all is back.* start[^\n]*\n\Z",
        )

    def test_deleted_again(self) -> None:
        """That is no success, nor is a replacement."""
        for value in (None, stored("StatefulSet", "new")):
            self.lose(DATABASE)
            self.clock.callLater(3, self.put, {SET: value})
            said = self.restore(fails=Failed, writes=True)
            self.assertRegex(said, f"at once.*\n.*{SET}\nNot finished")

    def test_namespace_went_on(self) -> None:
        """What it took after ``--until`` comes back too."""
        self.put(DATABASE)
        self.lose({}, ENDING)
        self.put(dict.fromkeys(DATABASE | SHOP))
        self.assertRegex(self.restore(), "(?s)went on after --until.*put back 2 keys")

    def test_cut(self) -> None:
        """The preview has the command for the whole incident."""
        self.put({"secrets/shop/a": b"x"})
        self.lose(DATABASE)
        last = self.put({"secrets/shop/a": None})
        self.assertRegex(self.restore(dry_run=True), f"cuts an.*\n.*--until {last}")

    def test_volume_lost_meanwhile(self) -> None:
        """The preview did not warn of it, so the restore stops."""
        self.put(OLD_DISK)
        self.lose({}, ENDING)
        self.clock.callLater(3, self.put, dict.fromkeys(OLD_DISK))
        self.assertIn(
            f"{CLAIM} has changed", self.restore(fails=UndoError, writes=True)
        )


class WaitingTests(RestoreCase):
    """A Deployment whose pod has a claim."""

    web = "deployments/shop/web"

    def user(self, uid, owner=None, **metadata):
        """A pod with the claim."""
        return {f"pods/shop/{uid}": stored("Pod", uid, owner, WITH_CLAIM, **metadata)}

    def setUp(self) -> None:
        """They run."""
        super().setUp()
        self.objects = {self.web: stored("Deployment", "web")} | self.user(
            "a", "Deployment/web"
        )
        self.stopping = self.user("a", "Deployment/web", **MARK)

    def test_not_collected(self) -> None:
        """A second run also waits for the pod of the replaced one."""
        self.lose(self.objects)
        self.put(
            {self.web: stored("Deployment", "new")} | self.user("b", "Deployment/new")
        )
        for writes in (True, False):
            said = self.restore(overwrite=True, fails=Failed, writes=writes)
            self.assertRegex(said, f"1 key must wait:\n.*{self.web}")
            self.assertEqual("NOT YET" in said, writes)

    def test_stopped_while_missing(self) -> None:
        """The workload that the restore itself has deleted is named."""
        self.put(self.objects | OLD_DISK)
        self.lose({}, self.stopping | ENDING)
        self.clock.callLater(3, self.put, dict.fromkeys(OLD_DISK))
        said = self.restore(fails=UndoError, writes=True)
        self.assertRegex(said, f"NOT YET put them back.*{self.web}")

    def test_rival(self) -> None:
        """A pod that has taken its place is named."""
        self.lose(self.objects)
        self.put(self.user("b"))
        self.assertRegex(self.restore(dry_run=True), "WARNING: newer pods.*shop/b")

    def test_owns_claim(self) -> None:
        """It cannot wait, so the controllers have to."""
        self.put({CLAIM: stored("PersistentVolumeClaim", "data", "Deployment/web")})
        self.lose(self.objects, self.stopping)
        self.assertRegex(self.restore(dry_run=True), "^STOP.*old ones are gone")

    def test_newer(self) -> None:
        """It is not deleted, since no second run would put it back."""
        self.good = self.put({})
        self.last = self.put(self.objects | self.stopping | ENDING)
        said = self.restore(fails=Failed, writes=True)
        self.assertRegex(said, "(?s)^STOP.*must wait")
        self.assertEqual(self.put({}), self.last + 1)

    def test_job_runs_once(self) -> None:
        """One that expires during the wait stays deleted."""
        self.lose(self.objects | {JOB: job(ttlSecondsAfterFinished=0)}, self.stopping)
        self.clock.callLater(3, self.put, {JOB: None, POD: None})
        self.restore()
        self.assertIsNone(self.get(JOB))


class ProtobufTests(SynchronousTestCase):
    """The status of what a real API server has stored."""

    def test_only_the_status(self) -> None:
        """With the old status, the value is the old one again."""
        for resource, change in ((b"/pods/", as_pending), (b"/jobs/", as_succeeded)):
            values = (row.value for row in recorded().rows if resource in row.key)
            value = next(
                each for each in values if each and read_envelope(each).outcome
            )
            changed = change(value)
            self.assertFalse(read_envelope(changed).is_finished)
            self.assertEqual(
                read_document(changed)["spec"], read_document(value)["spec"]
            )
            self.assertEqual(with_status_of(changed, value), value)
