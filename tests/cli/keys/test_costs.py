"""How many requests ``e2d keys`` makes, and how many objects it decodes."""

from collections import Counter
from contextlib import redirect_stderr
from io import StringIO

from e2d.archive.rows import Selection
from e2d.cli.backups.output import progress_bar
from e2d.cli.backups.session import Session
from e2d.cli.keys.compared_keys import ComparedKeys
from e2d.interfaces import EtcdDenied, EtcdRefused
from e2d.undo.kubernetes import envelope
from e2d.undo.kubernetes.object_history import ObjectHistory
from e2d.undo.sources import look_at_cluster
from tests.cli.keys.restores import ALL, ROOT, SHOP, RestoreCase
from tests.options import slow
from tests.undo.documents import stored
from tests.undo.samples import put, stored_objects
from tests.undo.simulated import now

MAPS = {f"configmaps/shop/{n}": stored("ConfigMap", f"map-{n}") for n in range(130)}
DENIED = EtcdDenied("PERMISSION_DENIED", "etcdserver: permission denied")


class CostCase(RestoreCase):
    """``calls`` counts by the name of a function."""

    def setUp(self) -> None:
        """Nothing is counted yet."""
        super().setUp()
        self.calls = Counter()

    def count(self, owner, *names) -> None:
        """Count the calls of some functions."""

        def counted(name, function):
            return lambda *given: self.calls.update([name]) or function(*given)

        for name in names:
            self.patch(owner, name, counted(name, getattr(owner, name)))

    def compared(self, selection, revision):
        """The keys that ``keys diff`` shows as deleted or changed."""
        cluster = now(look_at_cluster(self.clock, self.client, progress_bar))
        session = Session(
            clock=self.clock,
            client=self.client,
            cluster=cluster,
            backups=None,
            quota=None,
        )
        keys = ComparedKeys(session, selection, looks_around=False)
        with redirect_stderr(StringIO()):
            now(keys.read(revision, None, None))
        return list(keys.comparison.as_written())


@slow
class ReadTests(CostCase):
    """A restore reads each object before it is put, and again at the end."""

    def limit(self, refusal, most) -> None:
        """Let etcd refuse to read more keys at once."""
        get_many = type(self.client).get_many

        def limited(client, keys, revision):
            if len(keys) > most:
                raise refusal
            return get_many(client, keys, revision)

        self.patch(type(self.client), "get_many", limited)

    def requests(self):
        """Restore all, and return how many requests read its objects."""
        self.lose(MAPS)
        self.count(type(self.client), "get", "get_many")
        self.restore()
        requests = self.calls.total()
        self.assertEqual({name: self.get(name) for name in MAPS}, MAPS)
        return requests

    def test_together(self) -> None:
        """Up to 64 keys share a request."""
        self.assertEqual(self.requests(), 2 * 3)

    def test_limit(self) -> None:
        """A lower limit is found once."""
        self.limit(EtcdRefused("INVALID_ARGUMENT", "too many operations"), 20)
        self.assertEqual(self.requests(), 2 + 2 * 9)

    def test_denied(self) -> None:
        """A key that cannot be read is not taken for missing."""
        self.lose(MAPS)
        self.limit(DENIED, 0)
        self.assertIn("permission denied", self.restore(fails=EtcdDenied))


@slow
class LeaseTests(CostCase):
    """Each deleted key had its own lease, and every third of those has ended."""

    def check(self, count) -> None:
        """Exactly those keys are known to have lost their lease."""
        leases = [now(self.client.grant_lease(900)) for _ in range(count)]
        for lease in leases:
            revision = now(self.client.put(b"/k/%d" % lease, b"", lease))
        now(self.client.delete(b"/k/", b"/k0"))
        for lease in leases[::3]:
            now(self.client.revoke_lease(lease))
        self.count(type(self.client), "leases", "granted_ttl")
        found = self.compared(Selection(b"/k/", is_prefix=True), revision)
        self.assertEqual([old.lease for old in found if old.lease_gone], leases[::3])

    def test_many(self) -> None:
        """One list tells."""
        self.check(101)
        self.assertEqual(self.calls, {"leases": 1})

    def test_few(self) -> None:
        """They are not worth a list of all."""
        self.check(5)
        self.assertEqual(self.calls, {"granted_ttl": 5})

    def test_denied(self) -> None:
        """A user who may not list the leases asks for each."""

        def deny(_client):
            raise DENIED

        self.patch(type(self.client), "leases", deny)
        self.check(101)
        self.assertEqual(self.calls, {"leases": 1, "granted_ttl": 101})


class DecodingTests(CostCase):
    """Objects of Kubernetes."""

    def setUp(self) -> None:
        """Their decoding is counted."""
        super().setUp()
        self.count(envelope, "read_document")

    def test_diff(self) -> None:
        """It needs only keys and values."""
        self.lose(dict(list(MAPS.items())[:9]))
        self.assertEqual(len(self.compared(ALL, self.good)), 9)
        self.assertEqual(self.calls.total(), 0)

    @slow
    def test_restore(self) -> None:
        """Once for the plan, and once to see that it has stayed."""
        self.lose(MAPS)
        self.restore()
        self.assertLessEqual(self.calls.total(), 2 * len(MAPS) + len(SHOP))

    def test_history(self) -> None:
        """Once for each put, even if two sources have it."""
        real = stored_objects("before")[ROOT + b"namespaces/shop"]
        values = (real.replace(b"shop", b"%04d" % n) for n in range(20))
        changes = [put(n, ROOT + b"namespaces/a", e) for n, e in enumerate(values, 2)]
        history = ObjectHistory(ALL, values=False)
        for _ in range(2):
            history.next_source()
            history.add(changes)
        self.assertEqual(self.calls.total(), 20)
