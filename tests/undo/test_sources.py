"""The order in which the past and the present are read from a cluster."""

from contextlib import nullcontext

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import Selection
from e2d.undo.sources import ServingCluster
from tests.etcd.key_index import Index


class OrderTests(SynchronousTestCase):
    """`ServingCluster.read`."""

    def test_many_new_keys(self):
        """The past does not wait for them, since it may be compacted meanwhile."""
        past = Index(b"%05d" % number for number in range(0, 5000, 50))
        present, pages_before = Index(b"%05d" % number for number in range(5000)), set()
        then, now = [], []

        def page(key, end, limit, _revision):
            pages_before.add(len(present.walked))
            return past.page_serializable(key, end, limit)

        def take(old, new):
            then.extend(each.key for each in old)
            now.extend(each.key for each in new)

        present.page = page
        cluster = ServingCluster(
            clock=present.clock,
            client=present,
            progress=lambda *_bar: nullcontext(int),
            revision=9,
            raft_term=1,
            cluster_id=1,
            folder=None,
            limit=None,
        )
        self.successResultOf(cluster.read(Selection(b"", is_prefix=True), 1, take))
        self.assertEqual((then, now, pages_before), (past.keys, present.keys, {0, 1}))
