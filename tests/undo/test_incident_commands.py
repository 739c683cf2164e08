"""What the command of an incident brings back, amid writes that could mislead it."""

from contextlib import nullcontext
from random import Random
from types import SimpleNamespace

from twisted.internet.defer import Deferred

from e2d.undo.history_reading import HistoryReader
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.object_history import ObjectHistory
from tests.undo.clusters import ROOT, Cluster, state
from tests.undo.shop import OTHER, PRICES, RELEASE, SECRET, SHOP, WEB, ShopCase


class LastStateTests(ShopCase):
    """An object comes back as it last was in use, or a further command does that."""

    def mended(self, path):
        """The value that the command in the one caution gives to an object."""
        (doubt,) = self.found()[0]["doubts"]
        *_, revision, option = doubt.split()
        self.assertIn(path.partition("/")[2], doubt)
        self.assertEqual(option, "--overwrite")
        return state(self.cluster.recorded()[0], int(revision))[ROOT + path.encode()]

    def test_edit_after_scaling(self) -> None:
        """The edit wins, and the scaling gets the further command."""
        self.cluster.put(60, WEB, spec={"replicas": 0})
        self.cluster.put(80, PRICES, spec="new")
        self.delete(100, WEB, PRICES)
        self.assertIn(b"new", self.restored()[PRICES])
        self.assertNotIn(b"replicas", self.mended(WEB))

    def test_edit_within(self) -> None:
        """An edit after the first delete is not lost."""
        self.delete(100, PRICES)
        self.cluster.put(106, WEB, spec="new")
        self.delete(108, WEB)
        self.assertIn(b"new", self.mended(WEB))

    def test_scaled_long_before(self) -> None:
        """A Deployment does not silently come back without replicas."""
        self.cluster.put(80, WEB, spec={"replicas": 0})
        self.delete(200, WEB)
        self.assertNotIn(b"replicas", self.mended(WEB))

    def test_new_password(self) -> None:
        """An encrypted Secret keeps a recent edit."""
        self.cluster.put(60, SECRET, spec="new")
        self.delete(100, SECRET)
        self.assertIn(b"new", self.restored()[SECRET])

    def test_old_password(self) -> None:
        """An edit that is minutes old raises no doubt."""
        self.cluster.put(60, SECRET, spec="new")
        self.delete(500, SECRET)
        self.assertEqual(self.found()[0]["doubts"], [])

    def test_helm_hook(self) -> None:
        """A release is deployed again, though it was written around a slow hook."""
        for second in (100, 170):
            self.cluster.put(second, RELEASE, spec=f"uninstalling {second}")
        self.delete(171, WEB, RELEASE)
        self.assertIn(b"deployed", self.restored()[RELEASE])

    def test_helm_wait(self) -> None:
        """An uninstall that waits is one incident."""
        self.cluster.put(100, RELEASE, spec="uninstalling")
        self.delete(101, WEB)
        self.delete(190, RELEASE)
        self.assertIn(b"deployed", self.restored()[RELEASE])

    def test_helm_keeps_history(self) -> None:
        """The kept release is put back, since ``helm rollback`` would downgrade it."""
        kept = RELEASE.replace("secrets", "configmaps")
        self.cluster.create(1, kept, spec="deployed")
        self.cluster.put(100, kept, labels={"owner": "helm", "status": "uninstalling"})
        self.delete(101, WEB)
        self.assertIn(b"deployed", self.mended(kept))

    def test_short_lived_copy(self) -> None:
        """It is named, but no command swaps it for the owner of the restored pods."""
        self.delete(100, WEB)
        self.cluster.create(100, WEB)
        self.delete(103, WEB)
        self.assertIn(f"{WEB} at revision", self.text())
        self.assertNotIn("--overwrite", self.text())

    def test_restore_taken_back(self) -> None:
        """Once the newer object has its key again, the first is not called restored."""
        self.cluster.put(300.5, WEB)
        self.cluster.create(200, WEB)
        self.cluster.put(400.5, WEB)
        for second in (100, 300, 400):
            self.delete(second, WEB)
        self.assertIn("deleted deployment shop/web again", self.text())
        self.assertIn("--overwrite", self.found()[-1]["undo"])


class NeighbourTests(ShopCase):
    """Other deletes neither hide a mistake nor spoil its command."""

    def test_like_a_series(self) -> None:
        """Neither a name that is a word, nor an old object, is part of a series."""
        mistakes = {"namespaces/team-prod": 250, "namespaces/team-7": 1}
        for second in range(10, 500, 20):
            self.cluster.create(second, f"namespaces/team-{second}x")
            self.delete(second + 100, f"namespaces/team-{second}x")
        for path, second in mistakes.items():
            self.cluster.create(second, path)
        self.delete(400, *mistakes)
        self.assertEqual(self.restored(after=300).keys(), mistakes.keys())
        self.assertIn("list them", self.text())

    def test_replaced_often(self) -> None:
        """The last delete of an object that was often replaced is an incident."""
        for second in range(30, 200, 30):
            self.delete(second, PRICES)
            self.cluster.create(second, PRICES)
        self.delete(210, PRICES)
        self.assertEqual(list(self.restored()), [PRICES])

    def test_random_middle(self) -> None:
        """The generated part of a name need not be its end."""
        random = Random(1)
        for second in range(10, 200, 5):
            middle = "".join(random.choices("bcdfghjklmnpqrstvwxz2456789", k=5))
            self.cluster.create(second, f"pods/ci/runner-{middle}-build")
            self.delete(second + 7, f"pods/ci/runner-{middle}-build")
        self.assertEqual(self.found(), [])

    def test_rotation(self) -> None:
        """What somebody replaces in another namespace is not rolled back."""
        self.delete(100, WEB, OTHER, PRICES)
        self.cluster.create(101, OTHER)
        self.assertEqual(self.restored(namespaces=(b"shop",)).keys(), {WEB, PRICES})
        self.assertIn("keep this order", self.text())

    def test_slow_rotation(self) -> None:
        """Mistakes are not joined by a replacement whose pods go late."""
        self.cluster.create(1, "pods/bank/a", OTHER)
        self.delete(100, OTHER, WEB)
        self.cluster.create(101, OTHER)
        self.delete(130, PRICES)
        self.delete(190, "pods/bank/a")
        self.assertEqual(len(self.found(namespaces=(b"shop",))), 2)

    def test_cleaner(self) -> None:
        """Endless deletes of old objects are an incident of their own."""
        for second in range(10, 580, 8):
            self.cluster.create(1, f"certificatesigningrequests/csr-{second}")
            self.delete(second, f"certificatesigningrequests/csr-{second}")
        self.delete(400, WEB)
        self.assertEqual(list(self.restored(namespaces=(b"shop",))), [WEB])

    def test_stuck_namespace(self) -> None:
        """A namespace keeps its late deletes, but not the others in between."""
        self.cluster.delete(100, SHOP, grace=400)
        self.delete(300, OTHER)
        self.delete(490, WEB)
        self.assertEqual(self.restored(namespaces=(b"shop",)).keys(), {SHOP, WEB})

    def test_namespace_marked_earlier(self) -> None:
        """A mistake has a command, even next to a deletion that has none."""
        self.cluster.delete(20, SHOP, grace=280)
        self.delete(299, WEB, OTHER)
        self.assertEqual(list(self.restored(after=100, namespaces=(b"bank",))), [OTHER])

    def test_helm_prunes(self) -> None:
        """An upgrade at ``--history-max`` is only counted."""
        self.delete(200, RELEASE)
        self.cluster.create(200, RELEASE + "1")
        self.assertEqual(self.found(), [])
        self.assertIn("Routine deletes are not shown (1)", self.text())

    def test_owned(self) -> None:
        """An operator's object is named when a person edits or deletes it."""
        path = "configmaps/shop/owned"
        self.cluster.create(1, path, WEB)
        self.cluster.put(
            50, path, managedFields=[{"manager": "kubectl-edit", "time": "1"}]
        )
        self.delete(100, path)
        self.assertEqual(list(self.restored()), [path])
        self.assertRegex(self.text(), "(?s)deleted configmap shop/owned.*kubectl-edit")

    def test_owner_outside(self) -> None:
        """A namespace's objects are listed and restored, even if their owner lives."""
        self.cluster.create(1, "tenants/a")
        self.cluster.create(1, "jobs/shop/a", "tenants/a")
        self.cluster.delete(100, SHOP, grace=10)
        self.delete(105, "jobs/shop/a")
        self.assertIn("1 job", self.text())
        self.assertIn("jobs/shop/a", self.restored())


class ReleaseTests(ShopCase):
    """Helm's writes around hooks, and with ``--wait``."""

    NEXT = RELEASE.removesuffix("1") + "2"

    def upgrade(self, done):
        """Upgrade with a hook, from second 100."""
        self.cluster.create(100, self.NEXT, spec="pending")
        self.cluster.put(100, self.NEXT, spec="pending, hook")
        self.cluster.put(done, RELEASE, spec="superseded")
        self.cluster.put(done, self.NEXT, spec="deployed")

    def test_uninstall_after_upgrade(self) -> None:
        """The end of an upgrade is not the start of the uninstall."""
        for second in (230, 400):
            self.setUp()
            self.upgrade(180)
            self.cluster.put(second, self.NEXT, spec="uninstalling")
            self.delete(second, WEB, RELEASE, self.NEXT)
            self.assertIn(b"deployed", self.restored()[self.NEXT])
            self.assertEqual(self.found()[0]["doubts"], [])

    def test_secrets_after_upgrade(self) -> None:
        """No put prepares ``kubectl delete secret --all``."""
        self.upgrade(110)
        self.delete(350, RELEASE, self.NEXT)
        self.assertIn(b"deployed", self.restored()[self.NEXT])

    def test_several_puts(self) -> None:
        """The first one may have ended a slow install."""
        self.cluster.put(80, RELEASE, spec="deployed")
        self.cluster.put(130, RELEASE, spec="uninstalling")
        self.delete(130, WEB, RELEASE)
        self.assertIn("an encrypted put", self.text())

    def test_only_secrets(self) -> None:
        """Nothing shows that Helm has deleted them."""
        self.cluster.put(80, RELEASE, spec="deployed")
        self.delete(100, SECRET, RELEASE)
        self.assertIn("an encrypted put", self.text())

    def test_slow_uninstall(self) -> None:
        """It is one incident, however many versions there are."""
        versions = [f"{RELEASE}{number}" for number in range(6)]
        for path in versions:
            self.cluster.create(3, path)
            self.cluster.put(3, path, spec="deployed")
        self.cluster.put(100, versions[-1], spec="uninstalling")
        self.delete(250, WEB, *versions)
        self.assertEqual(self.restored().keys(), {WEB, *versions})


class ControllerTests(ShopCase):
    """What controllers delete, or create again."""

    CLAIM = "persistentvolumeclaims/shop/data"
    VOLUME = "persistentvolumes/a"

    def lose_disk(self, owner=None, policy="Delete"):
        """Delete a claim, and its volume later."""
        kind = "PersistentVolumeClaim"
        self.cluster.create(1, self.CLAIM, owner, kind=kind, uid="data")
        spec = {"claimRef": {"uid": "data"}, "persistentVolumeReclaimPolicy": policy}
        self.cluster.create(1, self.VOLUME, kind="PersistentVolume", spec=spec)
        self.delete(100, self.CLAIM)
        self.delete(145, self.VOLUME)

    def test_late_volume(self) -> None:
        """It belongs to the incident of its claim, unless it was retained."""
        self.lose_disk()
        self.assertEqual(self.restored().keys(), {self.CLAIM, self.VOLUME})
        self.setUp()
        self.lose_disk(policy="Retain")
        self.assertEqual(len(self.found()), 2)

    def test_ephemeral_volume(self) -> None:
        """It is as routine as its pod."""
        self.cluster.create(1, "pods/shop/a", WEB)
        self.delete(99, "pods/shop/a")
        self.lose_disk("pods/shop/a")
        self.assertEqual(self.found(), [])

    def test_plugins(self) -> None:
        """Their records of pods are neither listed nor restored, unlike a policy."""
        policy = "cilium.io/ciliumnetworkpolicies/shop/web"
        records = (
            "cilium.io/ciliumendpoints/shop/",
            "cilium.io/ciliumendpointslices/",
            "cilium.io/ciliumidentities/",
            "crd.projectcalico.org/ipamhandles/",
            "projectcalico.org/ipamhandles/",
            "whereabouts.cni.cncf.io/overlappingrangeipreservations/kube-system/",
            "secrets-store.csi.x-k8s.io/secretproviderclasspodstatuses/shop/",
            "trident.netapp.io/tridentvolumepublications/trident/",
        )
        self.cluster.create(1, policy)
        self.delete(99, policy)
        for name, second in (("during", 100), ("later", 500)):
            self.cluster.create(1, f"pods/shop/{name}", WEB, uid=name)
            pod = {"kind": "Pod", "name": name, "uid": name}
            for record in records:
                owners = [pod] if "/shop/" in record else []
                self.cluster.create(1, record + name, ownerReferences=owners)
                self.delete(second, record + name)
        self.delete(101, PRICES)
        self.assertEqual(self.restored().keys(), {policy, PRICES})

    def test_renewal(self) -> None:
        """That of a certificate is routine, unlike other objects with such names."""
        cluster = self.cluster = Cluster()
        top = "cert-manager.io/certificates/shop/web"
        request = "cert-manager.io/certificaterequests/shop/web-1"
        order = "acme.cert-manager.io/orders/shop/web-1"
        challenge = "acme.cert-manager.io/challenges/shop/web-1"
        solver = "services/specs/shop/solver-b2c4d"
        key = "secrets/shop/web-x7k2p"
        cluster.create(1, WEB)
        cluster.create(1, top, kind="Certificate")
        for path, owner in ((SECRET, top), (request, top), (order, request)):
            cluster.create(1, path, owner)
        cluster.create(1, challenge, order, kind="Challenge")
        for path, owner in ((solver, challenge), (key, top), (self.CLAIM, WEB)):
            cluster.create(1, path, owner, generateName="a-")
        self.delete(100, SECRET, solver, challenge, key, request, order, self.CLAIM)
        self.assertEqual(self.restored().keys(), {SECRET, self.CLAIM})
        self.assertEqual(self.found()[0]["deleted"]["shop"].total(), 2)

    def test_replaced_nearby(self) -> None:
        """What is set apart as a rotation may be part of the mistake."""
        for paths in ((WEB, OTHER, PRICES), (WEB, OTHER)):
            self.setUp()
            self.delete(100, *paths)
            self.cluster.create(102, OTHER)
            (incident,) = self.found(namespaces=(b"shop",))
            self.assertIn("leaves configmap bank/tls", "".join(incident["doubts"]))

    def test_few_slow_deletes(self) -> None:
        """They are not the work of a cleaner."""
        self.delete(99, WEB)
        for second in range(100, 300, 50):
            self.cluster.create(1, f"{PRICES}-{second}")
            self.cluster.delete(second, f"{PRICES}-{second}", grace=49)
        self.assertEqual(len(self.restored()), 5)


class ReadingTests(ShopCase):
    """The values that objects had before the history."""

    def test_requests(self) -> None:
        """Several are asked of etcd at once, and none that it has compacted."""

        def page(key, *_range):
            asked.append(key.removeprefix(ROOT).decode())
            return Deferred()

        asked = []
        self.delete(100, SECRET)
        self.delete(300, WEB, PRICES)
        history = ObjectHistory(Kubernetes(ROOT), values=False)
        history.add(self.cluster.recorded()[0][50:])
        etcd = SimpleNamespace(
            client=SimpleNamespace(page=page), progress=lambda *_: nullcontext(int)
        )
        reader = HistoryReader(
            history=history, cluster=etcd, backups=None, wall_clock=0
        )
        reader.oldest = 200
        self.assertNoResult(reader._complete(history))
        self.assertEqual(asked, [WEB, PRICES])
