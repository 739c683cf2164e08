"""Tests of `e2d.snapshots.writing.gateways`, beside a real writer of heartbeats."""

from __future__ import annotations

from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import Route
from e2d.cluster.backups.inventory import Inventory, Rules
from e2d.cluster.etcd_keys import GATEWAYS, encode_gateways, read_keys
from e2d.interfaces import StoreError
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.writing import gateways
from e2d.snapshots.writing.gateways import STILL_SECONDS
from simulation.snapshot_store import MemorySnapshotStore
from tests.options import thorough
from tests.simulation.changed import load_changed
from tests.snapshots.saved import Saving

A, B, C, URL = (letter * 16 for letter in "abcd")
LEARNED = 31.0
LONG = 5 * STILL_SECONDS


class GatewayTests(SynchronousTestCase):
    """A node writes through the endpoint A, and this node has the endpoint B."""

    module = gateways

    def setUp(self):
        """Both lead to one bucket."""
        self.writer = Saving(interval=10.0, route=Route(url_id=URL, store_id=A))
        self.writer.founded()
        self.writer.restart()
        self.writer.pass_seconds(1)
        self.store = MemorySnapshotStore(content=self.writer.store.content)
        self.is_writer = False
        self.service = None

    def start(self, own=B, url=URL, seconds=LEARNED, recorded=A):
        """Start this node, or start it again."""
        if self.service is not None:
            self.service.stopService()
        folder = self.writer.names()[0].folder
        inventory = Inventory(store=recorded, folder=folder, rules=Rules(1, 0, 0, 0, 0))
        survey = StoreSurvey(self.writer.store, SnapshotKeys())
        answer, _ = self.successResultOf(survey.run())
        self.service = self.module.GatewayCheck(
            clock=self.writer.clock,
            client=self.writer.etcd,
            store=self.store,
            route=Route(url_id=url, store_id=own),
            folder=lambda: folder,
            inventory=lambda: recorded and inventory,
            gateways=self.known,
            written_through=lambda: answer.clusters[-1].written_through,
            is_writer=lambda: self.is_writer,
        )
        self.service.startService()
        self.writer.pass_seconds(seconds)

    def known(self):
        """The endpoints that etcd lists."""
        item = self.successResultOf(self.writer.etcd.get(GATEWAYS))
        return read_keys([(GATEWAYS, item.value)] if item else []).gateways

    def copy(self):
        """B leads to a copy of the bucket as it is now."""
        self.store.content = dict(self.writer.store.content)

    def test_gateway(self):
        """It is recorded within half a minute, and only once."""
        self.start()
        self.assertEqual(self.known(), (A, B))
        written = self.successResultOf(self.writer.etcd.get(GATEWAYS))
        self.writer.pass_seconds(LONG)
        self.assertEqual(self.successResultOf(self.writer.etcd.get(GATEWAYS)), written)

    def test_one_endpoint(self):
        """The usual cluster pays nothing."""
        self.start(own=A, seconds=LONG)
        self.assertEqual((self.store.calls, self.known()), ([], ()))

    def test_no_snapshot_yet(self):
        """A restored cluster has a heartbeat before it has an inventory."""
        self.start(recorded=None)
        self.assertEqual(set(self.known()), {A, B})

    def test_former_writer(self):
        """The inventory still names this node's endpoint, since it wrote briefly."""
        self.start(recorded=B)
        self.assertEqual(self.known(), (A, B))

    def test_third(self):
        """Another endpoint is added to the list."""
        self.start()
        self.start(own=C)
        self.assertEqual(set(self.known()), {A, B, C})

    def test_former_store(self):
        """The endpoints of a former store are not mixed with those of this one."""
        self.writer.put(GATEWAYS, encode_gateways(["x", "y"]))
        self.start()
        self.assertEqual(self.known(), (A, B))

    def test_copy(self):
        """A copy for a move is no gateway, even if it is repeated twice a minute."""
        self.copy()
        self.start()
        for _ in range(5):
            self.copy()
            self.writer.pass_seconds(30)
            self.assertEqual(self.known(), ())

    def test_other_name(self):
        """Nor is a replica in a bucket with another name."""
        self.start(url=C, seconds=LONG)
        self.assertEqual(self.known(), ())

    def test_older_writer(self):
        """A heartbeat that does not name its endpoint changes nothing."""
        self.start()
        self.writer.route = None
        self.writer.restart()
        self.start(seconds=LONG)
        self.start(own=C, seconds=LONG)
        self.assertEqual(self.known(), (A, B))

    def test_diverted(self):
        """An endpoint that now leads to a copy, or to nothing, is withdrawn."""
        for content in dict(self.store.content), {}:
            self.store.content = self.writer.store.content
            self.start()
            self.store.content = content
            self.writer.pass_seconds(STILL_SECONDS + LEARNED)
            self.assertEqual(self.known(), (A,))

    def test_handover(self):
        """A change of the writer is not mistaken for that."""
        self.start()
        self.writer.appointed = False
        self.writer.pass_seconds(STILL_SECONDS - 15)
        self.assertEqual(self.known(), (A, B))

    def test_read_fails(self):
        """Nor is an outage, after which the writer needs a moment."""
        self.start()
        self.writer.appointed = False
        self.writer.pass_seconds(STILL_SECONDS - 15)
        self.store.refusal = StoreError("connection refused")
        self.writer.pass_seconds(LONG)
        self.store.refusal = None
        self.writer.pass_seconds(LEARNED)
        self.assertEqual(self.known(), (A, B))

    def test_nobody_can_write(self):
        """Nor is a store that refuses all writes, so that it is this node's turn."""
        self.start()
        self.writer.appointed, self.is_writer = False, True
        self.start(seconds=LONG)
        self.assertEqual(self.known(), (A, B))

    def test_hangs(self):
        """A hanging endpoint stays in the list, and does not delay a stop."""
        self.start()
        self.store.held = Deferred()
        self.writer.pass_seconds(LONG)
        self.successResultOf(self.service.stopService())
        self.assertEqual(self.known(), (A, B))

    def test_stored_form(self):
        """It stays the same, keeps the newest entries, and may be damaged."""
        path = Path(__file__).parents[2] / "fixtures/released/gateways-1.json"
        stores = ("0123456789abcdef", "fedcba9876543210")
        self.assertEqual(encode_gateways(stores), path.read_bytes())
        many = [f"{number:016x}" for number in range(1000)]
        values = path.read_bytes(), encode_gateways(many), b'{"stores": [1]}'
        found = [read_keys([(GATEWAYS, value)]).gateways for value in values]
        self.assertEqual(found, [stores, tuple(many[-100:]), ()])

    @thorough
    def test_mutants(self):
        """Each condition is needed."""
        name = "snapshots.writing.gateways"
        mutants = [
            ("_MOVES = 2", "_MOVES = 1", self.test_copy),
            (" and route.url_id == self._route.url_id", "", self.test_other_name),
            (" or self._is_writer()", "", self.test_nobody_can_write),
            ("store\n            self._begin_again()", "store", self.test_read_fails),
            ("() if pair.isdisjoint(known) else ", "", self.test_former_store),
        ]
        for old, new, test in mutants:
            self.setUp()
            self.module = load_changed(old, [name], [(name, old, new)], [name])[name]
            self.assertRaises(self.failureException, test)
