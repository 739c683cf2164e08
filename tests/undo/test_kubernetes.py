"""Tests of `e2d.undo.kubernetes`, and of marks in a history."""

import json

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import Selection
from e2d.undo.key_history import KeyHistory, bursts_in
from e2d.undo.kubernetes.envelope import MAX_BYTES, Envelope, is_marked, read_envelope
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.kubernetes.order import Order
from e2d.undo.putting_back import UndoPlan
from tests.undo.samples import compared, delete, put, stored_objects

BEFORE, MARKED = stored_objects("before"), stored_objects("marked")
CBOR, SHOP = b"\xd9\xd9\xf7", Kubernetes(b"/registry/", namespaces=(b"shop",))
WORD = st.text("abc-09", min_size=1, max_size=300)
ANY_JSON = st.recursive(
    st.none() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=8,
)


def document(uid, *owners, marked=False):
    """An object, as JSON and CBOR have it."""
    metadata = {"uid": uid, "ownerReferences": [{"uid": each} for each in owners]}
    metadata["deletionTimestamp"] = "2026-03-03T12:00:00Z" if marked else None
    return {"kind": "Role", "metadata": metadata}


def as_json(item):
    """In bytes."""
    return json.dumps(item).encode()


def as_cbor(item):
    """With lengths of two bytes."""
    if item is None:
        return b"\xf6"
    if isinstance(item, str):
        return b"\x59" + len(item.encode()).to_bytes(2) + item.encode()
    if isinstance(item, list):
        return b"\x99" + len(item).to_bytes(2) + b"".join(map(as_cbor, item))
    pairs = (as_cbor(key) + as_cbor(value) for key, value in item.items())
    return b"\xb9" + len(item).to_bytes(2) + b"".join(pairs)


def field(number, *parts):
    """Of protobuf, with a length of three bytes."""
    size = sum(map(len, parts))
    head = [number << 3 | 2, size & 127 | 128, size >> 7 & 127 | 128, size >> 14]
    return bytes(head) + b"".join(parts)


def arranged(past):
    """Deleted objects, in the order for writing."""
    objects = Objects(SHOP)
    objects.add_past((key, 0, at, past[key]) for at, key in enumerate(past))
    objects.complete()
    groups = Order(objects, past, SHOP).groups
    return [objects.difference(key) for group in groups for key in group.keys]


class EnvelopeTests(SynchronousTestCase):
    """`read_envelope`."""

    def test_real(self) -> None:
        """Protobuf, CBOR, and an encrypted value."""
        found = {key.split(b"/")[2]: read_envelope(e) for key, e in BEFORE.items()}
        self.assertEqual(found[b"pods"].owners, (found[b"replicasets"].uid,))
        self.assertEqual(found[b"persistentvolumeclaims"].volume, "disk")
        self.assertEqual(found[b"example.com"].kind, "Widget")
        self.assertIsNone(found[b"secrets"])
        self.assertTrue(found[b"persistentvolumes"].is_retained)
        self.assertEqual(found[b"persistentvolumes"].references[0].namespace, "shop")
        self.assertFalse(any(map(is_marked, BEFORE.values())))
        self.assertTrue(all(map(is_marked, MARKED.values())))

    @given(WORD, st.lists(WORD, max_size=4), st.booleans(), ANY_JSON)
    def test_formats_agree(self, uid, owners, marked, spec) -> None:
        """Whatever else an object has, even the metadata of another."""
        inner = document("other", marked=True)
        whole = {"a": inner, **document(uid, *owners, marked=marked), "spec": spec}
        metadata = [field(5, uid.encode()), b"\x50\x01", field(9, b"\x08\x01") * marked]
        metadata += [field(13, field(4, each.encode())) for each in owners]
        raw = field(2, field(1, *metadata), field(2, as_json(spec)))
        protobuf = b"k8s\0" + field(1, field(2, b"Role")) + raw
        named = tuple(("", "", owner, "") for owner in owners)
        for value in (as_json(whole), CBOR + as_cbor(whole), protobuf):
            expected = Envelope(
                "Role", uid, tuple(owners), marked, "", references=named
            )
            self.assertEqual(read_envelope(value), expected)

    @given(
        st.sampled_from(
            [*BEFORE.values(), *MARKED.values(), as_json(document("a", "b"))]
        ),
        st.integers(0, 400),
        st.binary(max_size=9),
        st.integers(0, 2000),
    )
    def test_damaged(self, value, at, other, cut) -> None:
        """No value raises, or gives a kind that could upset a terminal."""
        damaged = value[:at] + other + value[at + cut :]
        found = read_envelope(damaged)
        self.assertTrue(found is None or found.kind.isprintable())
        self.assertEqual(is_marked(damaged), bool(found and found.is_marked))

    def test_bounds(self) -> None:
        """Size, depth, and lengths that are not true."""
        for value in (
            as_json(document("a")) + b" " * MAX_BYTES,
            b"[" * 100_000,
            CBOR + b"\x81" * 100_000,
            CBOR * 100_000,
            CBOR + b"\x9b" + b"\xff" * 8,
            CBOR + b"\xa1\x80\x80",
            b"k8s\0\x0a\xff\xff\xff\xff\x0f",
            as_json({"kind": [], "metadata": {"uid": 1}}),
        ):
            self.assertIsNone(read_envelope(value))


class NamespaceTests(SynchronousTestCase):
    """Which keys, and in which order."""

    def test_keys(self) -> None:
        """The name may also be that of an object, a resource or a longer namespace."""
        own = (b"namespaces/shop", b"pods/shop/a", b"services/specs/shop/a")
        others = (
            *(b"namespaces/shop-2", b"pods/shop-2/a", b"pods/a/shop", b"minions/shop"),
            *(b"a.io/things/shop", b"a.io/shop/thing", b"a.io/shop/other/thing"),
            *(b"services/specs/a/shop", b"shop/a/b", b"services/shop/a"),
        )
        for root in (b"/registry/", b"/kubernetes.io/", b"/a/b/", b"/"):
            shop = Kubernetes(root, namespaces=(b"shop",))
            for each in (*own, b"a.io/things/shop/a", *others):
                self.assertEqual(shop.has(root + each), each not in others, each)
        self.assertFalse(SHOP.has(b"/other/pods/shop/a"))
        specs = Kubernetes(b"/registry/", namespaces=(b"specs",))
        self.assertFalse(specs.has(b"/registry/services/specs/a/b"))

    @given(st.permutations([key for key in BEFORE if SHOP.has(key)]))
    def test_order(self, keys) -> None:
        """Whichever object was written last."""
        past = {key: BEFORE[key] for key in keys}
        order = [old.key.split(b"/")[2] for old in arranged(past)]
        self.assertEqual(order[0], b"namespaces")
        self.assertEqual(
            order[-4:], [b"secrets", b"deployments", b"replicasets", b"pods"]
        )

    def test_made_again(self) -> None:
        """A marked object is overwritten only if it is the one from before."""
        old, new = b"/registry/pods/shop/old", b"/registry/pods/shop/new"
        past = dict.fromkeys((old, new), as_json(document("a")))
        now = {old: document("a", marked=True), new: document("b", marked=True)}
        comparison = compared(past, {key: as_json(now[key]) for key in now})
        tally, _ = UndoPlan(comparison, overwrite=False, undoes_marks=True).preview()
        self.assertEqual(tally.keys["overwritten"], [old])
        self.assertEqual(tally.keys["left_changed"], [new])

    def test_circle(self) -> None:
        """Objects that own each other are written too."""
        past = {
            b"/registry/pods/shop/a": as_json(document("a", "b")),
            b"/registry/pods/shop/b": as_json(document("b", "a")),
        }
        self.assertCountEqual([old.key for old in arranged(past)], past)


class MarkTests(SynchronousTestCase):
    """Where a deletion began."""

    def began(self, *changes):
        """Of the last entry. Each change is a revision, a pod, and what happens."""
        history = KeyHistory(Selection(b"", is_prefix=True), values=False)
        for at, name, what in changes:
            key = b"/registry/pods/shop/" + name
            value = as_json(document("a", marked=what == "mark"))
            history.add([delete(at, key) if what == "delete" else put(at, key, value)])
        *_, last = bursts_in(history.revisions(0))
        return last.began

    def test_first(self) -> None:
        """Later puts still have the mark."""
        marks = (5, b"a", "mark"), (500, b"a", "mark")
        self.assertEqual(self.began(*marks, (900, b"a", "delete")), 5)

    def test_several(self) -> None:
        """Pods go one by one. One that went long before does not count."""
        changes = []
        for at, name in ((2, b"old"), (500, b"a"), (502, b"b")):
            changes += [(at, name, "mark"), (at + 1, name, "delete")]
        self.assertEqual(self.began(*changes), 500)

    def test_others_follow(self) -> None:
        """Objects without a finalizer get no mark of their own."""
        self.assertEqual(self.began((5, b"a", "mark"), (6, b"b", "delete")), 5)

    def test_undone(self) -> None:
        """A restore has removed the first mark, with or without other keys."""
        for others in ([], [(9, b"b", "put")]):
            undone = (2, b"a", "mark"), *others, (9, b"a", "put")
            again = (500, b"a", "mark"), (900, b"a", "delete")
            self.assertEqual(self.began(*undone, *again), 500)
