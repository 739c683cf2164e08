"""One undo on a simulated etcd, while controllers and a kubelet act on every write."""

import json
from contextlib import nullcontext
from itertools import count
from random import Random

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock

from e2d.interfaces import Delete, EtcdRefused, EtcdUnavailable, Put
from e2d.undo.kubernetes.derived import derived
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.later_deletes import LaterDeletes
from e2d.undo.past import Comparer
from e2d.undo.putting_back import Fate, UndoPlan, Writer
from e2d.undo.sources import look_at_cluster
from tests.undo.documents import stored
from tests.undo.simulated import now, one_etcd

ROOT = b"/registry/"
SHOP = "namespaces/shop"
CLAIM = "persistentvolumeclaims/shop/data"
SETTINGS = "configmaps/shop/settings"
WEB = "deployments/shop/web"
REPLICAS = "replicasets/shop/web"
GRACE = 30
POD = {
    "nodeName": "n",
    "terminationGracePeriodSeconds": GRACE,
    "volumes": [{"persistentVolumeClaim": {"claimName": "data"}}],
}
DECLARED = {
    SHOP: stored("Namespace", "shop"),
    CLAIM: stored("PersistentVolumeClaim", "data"),
    SETTINGS: stored("ConfigMap", "settings"),
    "statefulsets/shop/db": stored("StatefulSet", "db"),
    "a.io/things/shop/one": stored("Thing", "one"),
    "secrets/shop/one": stored("Secret", "password", "Thing/one"),
    WEB: stored("Deployment", "web"),
    REPLICAS: stored("ReplicaSet", "replicas", "Deployment/web"),
}
CREATES = {
    "Thing": ("secrets/shop/one", "Secret"),
    "Deployment": (REPLICAS, "ReplicaSet"),
    "StatefulSet": (CLAIM, "PersistentVolumeClaim"),
}
MISTAKES = ("namespace", "deployment", "applied again")


def owner_of(item):
    """A UID, or None."""
    return item["metadata"].get("ownerReferences", [{}])[0].get("uid")


class Story:
    """
    A mistake is undone, sooner or later. The story is also the restore's way to etcd.

    :param code: the modules ``order`` and ``writing``, or mutants of them.
    :ivar stuck: the ReplicaSets that wait for a pod that the namespace refused.
    """

    def __init__(self, code, seed) -> None:
        self.order, self.writing = code
        self.random, self.clock = Random(seed), Clock()
        self.client, _ = one_etcd(self.clock, self.random)
        self.get, self.get_many = self.client.get, self.client.get_many
        self.mistake = MISTAKES[seed % len(MISTAKES)]
        self.operations = self.random.choice([2, 3, 128])
        self.uids = (f"new-{number}" for number in count())
        self.stuck, self.in_flight, self.findings = set(), [], []
        self.edits_after = self.edited = None
        self.refuses = False

    def objects(self):
        """All of them, by name."""
        page = now(self.client.page(ROOT, b"/registry0", 1000, None))
        return {e.key[len(ROOT) :].decode(): json.loads(e.value) for e in page.items}

    def put(self, name, value) -> None:
        """Write an object, or delete it for None."""
        key = ROOT + name.encode()
        now(self.client.transact([], [Put(key, value) if value else Delete(key)], []))

    def delete(self, name) -> None:
        """Delete as the API server does."""
        item = self.objects().get(name)
        if item and item["kind"] in {"Pod", "Namespace"}:
            end = self.clock.seconds() + GRACE
            item["metadata"].setdefault("deletionTimestamp", end)
            self.put(name, json.dumps(item).encode())
        else:
            self.put(name, None)

    def control(self) -> None:
        """Give each controller one turn."""
        objects = self.objects()
        uids = {item["metadata"]["uid"] for item in objects.values()}
        self.stuck &= uids
        pods = {name: item for name, item in objects.items() if item["kind"] == "Pod"}
        if len(pods) > 1:
            self.findings.append("shared the volume")
        is_ending = "deletionTimestamp" in objects.get(SHOP, {}).get("metadata", ())
        for name, item in objects.items():
            end = item["metadata"].get("deletionTimestamp")
            if name in pods and end and end < self.clock.seconds():
                self.put(name, None)
            elif owner_of(item) not in {None, *uids}:
                self.delete(name)
            else:
                self._create(item, objects, is_open=SHOP in objects and not is_ending)
        if is_ending and not self.in_flight:
            self.in_flight = list(pods) or sorted(objects.keys() - {SHOP})
            if not self.in_flight:
                self.put(SHOP, None)

    def _create(self, item, objects, *, is_open) -> None:
        kind, uid = item["kind"], item["metadata"]["uid"]
        if kind in CREATES and is_open and CREATES[kind][0] not in objects:
            name, below = CREATES[kind]
            owner = None if name == CLAIM else f"{kind}/{uid}"
            self.put(name, stored(below, next(self.uids), owner))
        live = (e for e in objects.values() if "deletionTimestamp" not in e["metadata"])
        if kind == "ReplicaSet" and uid not in {*map(owner_of, live), *self.stuck}:
            if is_open:
                new = next(self.uids)
                self.put(f"pods/shop/{new}", stored("Pod", new, f"{kind}/{uid}", POD))
            else:
                self.stuck.add(uid)

    def wait(self, seconds) -> None:
        """Let time pass. A pass of the namespace controller goes on regardless."""
        for _ in range(seconds):
            self.clock.advance(1)
            # What it takes from a namespace that is open again is created anew.
            for name in self.in_flight:
                if name.startswith(("pods/", SETTINGS)) or self._is_ending():
                    self.delete(name)
            self.in_flight = []
            self.control()

    def _is_ending(self):
        return "deletionTimestamp" in self.objects()[SHOP]["metadata"]

    async def transact(self, conditions, then, otherwise):
        """See `IEtcdClient.transact`. Answers get lost, and a person may write."""
        if len(then) > self.operations:
            raise EtcdRefused("INVALID_ARGUMENT", "too many operations in txn request")
        puts = {each.value for each in then if isinstance(each, Put)}
        if self.refuses and DECLARED[SETTINGS] in puts:
            raise EtcdRefused("INVALID_ARGUMENT", "request is too large")
        if self.edits_after is not None:
            self.edits_after -= 1
            if self.edits_after < 0 and SETTINGS.encode() in then[0].key:
                self.edited, self.edits_after = "edited", None
                self.put(SETTINGS, stored("ConfigMap", "edited"))
        before = self.objects()
        result = await self.client.transact(conditions, then, otherwise)
        for name, item in self.objects().items():
            if before.get(name, item)["metadata"]["uid"] != item["metadata"]["uid"]:
                self.findings.append("put in place")
        self.control()
        if self.random.random() < 0.1:
            raise EtcdUnavailable("n1", "connection lost")
        return result

    def plan(self, revision):
        """The writer of the objects, and the tally."""
        quiet = nullcontext(lambda _done: None)
        cluster = now(look_at_cluster(self.clock, self.client, lambda *_: quiet))
        objects = Objects(whole := Kubernetes(ROOT))
        comparer = Comparer(
            cluster=cluster, backups=None, selection=whole, comparison=objects
        )
        past = now(comparer.compare_with(revision))
        objects.complete()
        keys = {old.key for old in UndoPlan(objects, overwrite=True).writes(b"")}
        order = self.order.Order(objects, keys - derived(objects, keys), whole)
        writer = Writer(self.clock, self)
        self.later = LaterDeletes(self.client, objects, cluster.revision, print)
        ordered = self.writing.ObjectWriter(
            cluster, writer, order, self.later, lambda _text: None
        )
        now(ordered.prepare(past, None))
        return ordered, writer.done

    def restore(self, revision, interrupt_at=None):
        """Run the command; return its tally, unless it was interrupted."""
        ordered, done = self.plan(revision)
        self.wait(self.random.choice([0, 1, 40]))  # the operator reads the preview
        now(self.later.require())

        async def write() -> None:
            await ordered.write(lambda _done: None)
            await ordered.finish()

        outcomes = []
        running = Deferred.fromCoroutine(write()).addBoth(outcomes.append)
        for second in count():
            if second == interrupt_at:
                running.cancel()
            if outcomes:
                break
            self.wait(1)
        if outcomes[0] is None:
            return done
        assert outcomes[0].check(CancelledError), f"failed: {outcomes[0]}"
        return None

    def blunder(self) -> None:
        """Make the mistake."""
        self.delete(SHOP if self.mistake == "namespace" else WEB)
        if self.mistake == "applied again":
            self.wait(2 * GRACE)
            self.put(WEB, stored("Deployment", "again"))
            self.put(SETTINGS, stored("ConfigMap", "settings again"))
            self.refuses = self.random.random() < 0.2
            self.edits_after = self.random.choice([None, 2, 3, 4])
        self.wait(self.random.choice([3, 20, GRACE + 3, GRACE + 4, 2 * GRACE]))

    def run(self) -> None:
        """:raises AssertionError: a promise is broken."""
        for name, value in DECLARED.items():
            self.put(name, value)
        self.control()
        revision = now(self.client.revision())
        self.blunder()
        done = self.restore(revision, self.random.choice([None, None, 4, 12]))
        if done is None:
            self.wait(3)
            self.edited = None
            done = self.restore(revision)
        self.wait(2 * GRACE)
        assert not self.findings, self.findings[0]
        uids = {name: item["metadata"]["uid"] for name, item in self.objects().items()}
        if self.edited:
            assert uids.get(SETTINGS) == self.edited, "lost a write"
            assert done.counts[Fate.RACED] or done.counts[Fate.LOST] or self.refuses
        for name, value in DECLARED.items():
            is_left = name == SETTINGS and (self.edited or self.refuses)
            is_back = uids.get(name) == json.loads(value)["metadata"]["uid"]
            assert is_back or (is_left and name in uids), f"not restored: {name}"
        assert len(uids) == len(DECLARED) + 1, "no pod"
