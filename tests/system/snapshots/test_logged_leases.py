"""A restore has each lease's TTL, though the log asks etcd only about new leases."""

import re
import urllib.request

from e2d.archive.rows import ttl_in
from tests.harness.clients.load import Gateway
from tests.harness.etcd.histories import b64, rows
from tests.harness.etcd.lines import on_each_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import start
from tests.harness.watching import until
from tests.options import long

LEASE = 7


@on_each_line
class LoggedLeaseTests(LogCase):
    """A client grants the same ID again and again."""

    def call(self, node, path, **body):
        """One request to a node's etcd."""
        gateway = Gateway(node.client)
        self.addCleanup(gateway.close)
        return gateway.call(f"/v3/{path}", **body)

    def renew(self, node):
        """Put the lease's key, and return the revision."""
        put = self.call(node, "kv/put", key=b64(b"service"), lease=LEASE)
        return int(put["header"]["revision"])

    def grant_again(self, node, ttl):
        """Revoke the lease, grant it, and return the revision of its key."""
        self.call(node, "lease/revoke", ID=LEASE)
        self.call(node, "lease/grant", ID=LEASE, TTL=ttl)
        return self.renew(node)

    def restored_ttl(self, node, revision):
        """The lease's TTL in the backup of a revision."""
        path, _ = self.fetch(node, f"--revision={revision}")
        return ttl_in(dict(rows(path, b"lease"))[LEASE.to_bytes(8)])

    def requests(self, node):
        """How often a node's etcd was asked for a TTL."""
        url = f"http://127.0.0.1:{node.client}/metrics"
        with urllib.request.urlopen(url) as answer:
            line = rb'_started_total\{grpc_method="LeaseTimeToLive".* (\d+)'
            return int(re.search(line, answer.read())[1])

    def test_granted_again(self, etcd) -> None:
        """Puts cost no requests, and a new TTL is noticed, also after a restart."""
        _, node = self.one(etcd)
        self.call(node, "lease/grant", ID=LEASE, TTL=600)
        self.stored(self.renew(node), node)
        before, revisions = self.requests(node), {}
        for _ in range(3):
            revisions[600] = self.renew(node)
            self.stored(revisions[600], node)
        self.assertEqual(self.requests(node), before)
        revisions[700] = self.grant_again(node, 700)
        self.stored(revisions[700], node)
        node.kill()
        revisions[800] = self.grant_again(node, 800)
        node.start()
        node.wait_ready(FORMING)
        self.stored(self.renew(node), node)
        for ttl, revision in revisions.items():
            self.assertEqual(self.restored_ttl(node, revision), ttl)

    @long
    def test_other_writer(self, etcd) -> None:
        """The first writer comes back after another has logged the lease's end."""
        cluster = self.backed_up(etcd, snapshot={**self.directory(), **LOGGED})
        nodes = cluster.prepare(3)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        self.call(nodes[0], "lease/grant", ID=LEASE, TTL=600)

        def writer():
            return self.stored(self.renew(nodes[0]), *nodes)

        first = writer()
        cluster.leader().ctl("move-leader", first.identity()[1])
        until("another writes", lambda: writer() is not first, FORMING)
        second = self.stored(self.grant_again(first, 700), *nodes)
        first.ctl("move-leader", second.identity()[1])
        until("the first writes again", lambda: writer() is first, FORMING)
        revision = self.renew(first)
        self.stored(revision, first)
        self.assertEqual(self.restored_ttl(first, revision), 700)
