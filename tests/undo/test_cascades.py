"""What Kubernetes and an undo derive from a deletion, by what the history prints."""

from twisted.trial.unittest import SynchronousTestCase

from tests.undo.clusters import Cluster, incidents, report, selected
from tests.undo.samples import at
from tests.undo.shop import OTHER, PRICES, SHOP, WEB, ShopCase

POD = "pods/shop/web-0"
NODE = "minions/a"
SERVICE = "services/specs/shop/web"
ENDPOINTS = "services/endpoints/shop/web"
ACCOUNT = "serviceaccounts/shop/default"
BY_K3S = [{"manager": "k3s", "time": "1"}]


class DerivedTests(ShopCase):
    """The deletes and writes of controllers."""

    def test_terminating(self) -> None:
        """An incident is not over while one of its pods stops."""
        self.cluster.create(1, POD, WEB)
        self.delete(100, WEB)
        self.cluster.delete(101, POD, grace=9999)
        self.assertRegex(self.text(), "NOT OVER.*pod shop/web-0")
        self.assertEqual(self.found()[0]["doubts"], [])
        self.delete(300, POD)
        self.assertNotIn("NOT OVER", self.text())

    def test_interrupted_undo(self) -> None:
        """Both commands in their order bring the original back."""
        self.delete(100, WEB)
        self.cluster.create(150, WEB)
        self.delete(300, WEB)
        older, newer = self.found()
        self.assertIn("--overwrite", older["undo"])
        self.assertIn("was interrupted", newer["doubts"][0])

    def test_claim_of_routine(self) -> None:
        """Its loss is shown, although its owner's is routine."""
        job, claim = "jobs/shop/a", "persistentvolumeclaims/shop/results"
        self.cluster.create(1, job, WEB)
        self.cluster.create(1, claim, job)
        self.delete(100, job)
        self.delete(101, claim)
        self.assertIn("deleted persistentvolumeclaim shop/results", self.text())

    def test_end_in_gap(self) -> None:
        """A namespace may have gone on terminating in any later gap."""
        self.cluster.delete(100, SHOP, grace=250)
        (incident,) = self.found(gap=(300, 400))
        self.assertEqual(incident["terminating"], 0)
        self.assertIn("not available", incident["doubts"][0])

    def test_node(self) -> None:
        """Its pods belong to it, unlike a delete before they are collected."""
        self.cluster.create(1, NODE, kind="Node")
        self.cluster.create(1, POD, spec={"nodeName": "a"})
        self.delete(100, NODE)
        self.delete(130, OTHER)
        self.delete(170, POD)
        self.assertEqual(self.restored(namespaces=(b"shop",)).keys(), {NODE, POD})
        self.cluster.create(150, NODE, kind="Node")
        self.assertEqual(self.restored(namespaces=(b"shop",)).keys(), {POD})

    def test_definition(self) -> None:
        """A CRD's objects belong to it, however late."""
        crd = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
        widget = "example.com/widgets/shop/a"
        self.cluster.create(1, crd)
        self.cluster.create(1, widget)
        self.cluster.delete(100, crd, grace=300)
        self.delete(350, widget)
        self.assertEqual(self.restored().keys(), {crd, widget})
        self.assertEqual(self.found()[0]["doubts"], [])

    def test_made_again(self) -> None:
        """New pods and Endpoints need no ``--overwrite``, and no undo of their own."""
        self.cluster.create(1, SERVICE)
        for second in (1, 300):
            self.cluster.create(second, POD, WEB)
            self.cluster.create(
                second, ENDPOINTS, None, "Endpoints", managedFields=BY_K3S
            )
        self.delete(100, WEB, POD, SERVICE)
        self.delete(250, ENDPOINTS)
        (incident,) = self.found()
        self.assertEqual(incident["deleted"]["shop"]["endpoints"], 1)
        self.assertNotRegex(self.text(), "--overwrite|caution")
        self.cluster.put(299, WEB)
        self.cluster.put(299, SERVICE)
        self.assertTrue(self.found()[0]["undone"])

    def test_time_to_live(self) -> None:
        """The deletion of a Job that has one is routine once the Job has finished."""
        job = "jobs/shop/a"
        spec = {"ttlSecondsAfterFinished": 30}
        self.cluster.create(1, job, spec=spec)
        self.cluster.create(1, POD, job)
        self.delete(100, job, POD)
        self.assertEqual(len(self.found()), 1)
        done = {"conditions": [{"type": "Complete", "status": "True"}]}
        self.cluster.put(70, job, spec=spec, status=done)
        self.assertEqual(self.found(), [])

    def test_routine_writes(self) -> None:
        """Scheduling, binding and a namespace's default account are not listed."""
        claim = "persistentvolumeclaims/shop/data"
        self.cluster.create(1, POD)
        self.cluster.create(1, claim)
        self.cluster.create(100, ACCOUNT)
        self.cluster.put(100, POD, spec={"nodeName": "a"})
        self.cluster.put(100, claim, managedFields=BY_K3S)
        self.cluster.put(100, claim, spec={"volumeName": "a"}, managedFields=BY_K3S)
        self.assertEqual(report(*self.cluster.recorded(), since=at(50)).lines, [])


class UndoTests(ShopCase):
    """The writes of an undo."""

    def assert_undone(self) -> None:
        """There is one incident, and nothing left to undo."""
        self.assertEqual([incident["undone"] for incident in self.found()], [True])

    def test_slow_replacement(self) -> None:
        """The newer object goes minutes before the put, and its dependents with it."""
        owned = "configmaps/shop/owned"
        self.delete(100, WEB)
        self.cluster.put(500, WEB)
        self.cluster.create(150, WEB)
        self.cluster.create(150, owned, WEB)
        self.delete(200, WEB, owned)
        self.assert_undone()
        self.assertEqual(report(*self.cluster.recorded(), since=at(400)).lines, [])

    def test_survivors(self) -> None:
        """Deletes just after a namespace is unmarked belong to its incident."""
        self.cluster.delete(100, SHOP, grace=9999)
        self.cluster.put(200, SHOP)
        self.delete(201, WEB)
        self.assertIn(WEB, self.restored())
        self.cluster.put(320, WEB)
        self.assert_undone()
        self.delete(230, PRICES)
        self.assertEqual(len(self.found()), 2)

    def test_namespace(self) -> None:
        """A bare pod has another status, and the default account may be a new one."""
        self.cluster.create(1, ACCOUNT)
        self.cluster.create(1, POD, status={"phase": "Running"})
        self.cluster.delete(100, SHOP, grace=40)
        self.cluster.delete(105, POD, grace=30)
        self.delete(105, ACCOUNT)
        self.cluster.put(200, SHOP)
        self.cluster.create(200, ACCOUNT)
        self.assertFalse(self.found()[0]["undone"])
        self.cluster.put(201, POD, status={"phase": "Pending"})
        self.assert_undone()

    def test_encrypted_pod(self) -> None:
        """An undo leaves it to Kubernetes, so the history does not wait for it."""
        self.cluster = Cluster(encrypted=("pods",))
        self.cluster.create(1, WEB)
        self.cluster.create(1, POD, WEB)
        self.delete(100, WEB, POD)
        self.cluster.put(200, WEB)
        self.assert_undone()

    def test_deep_tree(self) -> None:
        """A ReplicaSet two levels below the restored owner is generated again."""
        inner, replicas = "deployments/shop/inner", "replicasets/shop/inner"
        self.cluster.create(1, inner, PRICES)
        self.cluster.create(1, replicas, inner)
        self.delete(100, PRICES, inner, replicas)
        self.cluster.put(200, PRICES)
        self.cluster.put(200, inner)
        self.cluster.create(201, replicas, inner)
        self.assert_undone()


class RepeatedTests(SynchronousTestCase):
    """The same mistake, after its undo."""

    def test_encrypted_release(self) -> None:
        """Its second put is now Helm's ``uninstalling``, and not the installation."""
        release = "secrets/shop/sh.helm.release.v1.web.v1"
        cluster = Cluster(encrypted="secrets/")
        cluster.create(1, release, spec="pending-install")
        for second in (2, 200):
            cluster.put(second, release, spec="deployed")
            cluster.put(second + 100, release, spec="uninstalling")
            cluster.put(second + 101, release, spec="uninstalled")
            cluster.delete(second + 102, release)
        changes, marks = cluster.recorded()
        (value,) = selected(changes, incidents(changes, marks)[-1]).values()
        self.assertIn(b"deployed", value)
