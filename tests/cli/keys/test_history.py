"""Tests of `e2d.cli.keys.history` for a namespace that was created again long ago."""

from types import SimpleNamespace

from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.keys.history import _with_vanished
from e2d.cli.keys.undo_output import Addition
from e2d.undo.key_history import Revisions
from e2d.undo.kubernetes.keys import Kubernetes
from tests.undo.samples import at


class RecreatedTests(SynchronousTestCase):
    """That was between the snapshots of the revisions, and seconds, 10 and 20."""

    def lines(self, kind, since):
        """The output for a history with one entry."""
        living = SimpleNamespace(value=b"new", create_revision=15)
        session = SimpleNamespace(
            serves=lambda _: True,
            client=SimpleNamespace(get=lambda _: succeed(living)),
            value=lambda *_: succeed((b"old", None)),
        )
        folder = SimpleNamespace(generation=1)
        reader = SimpleNamespace(
            snapshots=[
                SimpleNamespace(revision=number, taken_at=at(number), folder=folder)
                for number in (10, 20)
            ],
            generation=None,
            generation_at=lambda _: None,
            span=Revisions(90, 99),
            proves_unchanged=lambda _: False,
        )
        report = SimpleNamespace(
            build=lambda: (Addition([kind], {"incidents": [{"type": kind}]}), set()),
            reader=reader,
            history=SimpleNamespace(selection=Kubernetes(namespaces=(b"shop",))),
            offer=lambda verb, _, words: " ".join([verb, *words]),
        )
        adding = _with_vanished(session, report, [reader], since)
        return self.successResultOf(adding).lines

    def test_incident(self) -> None:
        """Beside a newer incident, it is not mentioned."""
        for since in (90, at(90)):
            self.assertEqual(self.lines("deleted", since), ["deleted"])

    def test_last(self) -> None:
        """Without one, or if ``--since`` reaches it, it comes last, with a diff."""
        for kind, since in (("changed", 90), ("deleted", 12), ("deleted", at(12))):
            lines = self.lines(kind, since)
            self.assertEqual(lines[0], kind)
            self.assertRegex("\n".join(lines), "diff --revision 10 --until 20\n")
            self.assertNotIn("undo:", "".join(lines))
