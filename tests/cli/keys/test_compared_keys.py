"""Tests of `e2d.cli.keys.compared_keys`, with recorded mistakes in Kubernetes."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.keys.compared_keys import ComparedKeys
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.order import Order
from e2d.undo.kubernetes.references import Harm, References
from e2d.undo.past import Past
from tests.harness.kubernetes.scenes.recording import DERIVED, ROOT, recorded
from tests.options import slow
from tests.undo.simulated import now

BLUE = ROOT.encode()


class Replay:
    """A session at the end of the recording."""

    async def compare(self, _selection, revision, _generation, comparison):
        """See `Session.compare`."""
        states = map(recorded().state, (revision, float("inf")))
        comparison.add_range(*(list(state.values()) for state in states))
        return Past(revision, 1)

    async def require_namespace(self, selection, _searched) -> None:
        """See `Session.require_namespace`."""
        assert not selection.namespaces


def chosen(name, *namespaces):
    """The objects around a mistake, and the keys that undo it, in their order."""
    mistake = recorded().mistakes[name]
    excluded = (BLUE + b"configmaps/ci/",)
    compared = ComparedKeys(
        Replay(), Kubernetes(BLUE, namespaces=namespaces, excluded=excluded)
    )
    now(compared.read(mistake.before, None, mistake.last))
    objects = compared.comparison
    order = Order(
        objects, [old.key for old in objects.as_written()], compared.selection
    )
    assert not list(order.risks())
    return objects, [key for group in order.groups for key in group.keys]


class RecordedTests(SynchronousTestCase):
    """Restores of a span."""

    @slow
    def test_exact(self) -> None:
        """They have what the mistake deleted, and raise no false alarm."""
        for name, mistake in recorded().mistakes.items():
            objects, keys = chosen(name)
            expected = {key for key in mistake.deleted if not DERIVED.search(key)}
            self.assertEqual(set(keys), expected, name)
            broken = list(References(objects, keys).broken())
            self.assertEqual(bool(broken), name == "recreated", broken)
            self.assertTrue(
                all(found.harm is Harm.SUPERSEDED for found in broken), broken
            )

    @slow
    def test_order(self) -> None:
        """A CRD precedes its resources, and an owner even precedes a namespace."""
        objects, keys = chosen("crd")
        self.assertEqual(objects.then[keys[0]].kind, "CustomResourceDefinition")
        objects, keys = chosen("owner")
        self.assertEqual(keys[1], BLUE + b"namespaces/team")
        self.assertEqual(objects.then[keys[1]].owners, (objects.then[keys[0]].uid,))

    def test_without_owner(self) -> None:
        """The namespace alone would be deleted again."""
        (found,) = References(*chosen("owner", b"team")).broken()
        self.assertEqual(found[:2], (Harm.DELETED, BLUE + b"namespaces/team"))

    def test_protobuf(self) -> None:
        """Services have their addresses, and pods their nodes."""
        objects, _ = chosen("delete-f")
        keys = recorded().mistakes["delete-f"].deleted
        kinds = {found.kind: found for found in map(objects.then.get, keys) if found}
        address = kinds["Service"].addresses[0].encode()
        self.assertIn(BLUE + b"ipaddresses/" + address, objects.then)
        self.assertIn(BLUE + b"minions/" + kinds["Pod"].node.encode(), objects.then)
