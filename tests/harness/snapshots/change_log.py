"""What tests of the change log share."""

import json
import os
from pathlib import Path

from tests.harness.clients.load import Gateway
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import RestoreTestCase, command, lose, start
from tests.harness.snapshots.steady_writes import WatchedStore
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until

LOGGED = {"interval": "1h", "continuous": {"enabled": True}}
PASSWORD = "not a secret"


class LogCase(RestoreTestCase):
    """Clusters whose snapshots are an hour apart."""

    gateway = None

    def one(self, etcd, *, snapshot=None, **keys):
        """A cluster of one node, which has its first snapshot."""
        snapshot = {**self.directory(), **LOGGED, **(snapshot or {})}
        cluster = self.backed_up(
            etcd, requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        node = cluster.add("n1")
        node.configure(etcd={**node.keys["etcd"], **keys})
        node.serve()
        self.gateway = Gateway(node.client)
        self.addCleanup(self.gateway.close)
        self.stored(self.gateway.put("first", "x"), node)
        return cluster, node

    def stored(self, revision, *nodes, seconds=FORMING):
        """Wait until a node says that the store has a revision, and return it."""

        def says(node):
            changes = ((node.view() or {}).get("snapshots") or {}).get("changes") or {}
            return (changes.get("revision") or 0) >= revision

        return until(
            f"revision {revision} is stored",
            lambda: next(filter(says, nodes), None),
            seconds,
            0.1,
        )

    def fetch(self, node, *words):
        """The file that ``fetch`` writes, and its revision."""
        path = os.path.abspath(self.mktemp())
        done = command(node, "snapshot", "fetch", "--output", path, "--json", *words)
        return path, json.loads(done.out)["revision"]

    def listing(self, node):
        """What ``snapshot list`` says."""
        return json.loads(command(node, "snapshot", "list", "--json").out)

    def objects(self):
        """The files of the log, the oldest first."""
        return sorted(self.store.glob("*/*/changes/*.log"))

    def sealed(self):
        """The keys of the section ``snapshot`` that encrypt, with a new key file."""
        key = Path(self.mktemp()).absolute()
        key.write_text("ab" * 32)
        return {"encryption": True, "keyFiles": str(key)}

    def found(self, cluster, nodes) -> None:
        """Start nodes on S3, whose requests `watched` sees, and wait for a cluster."""
        self.watched = WatchedStore(nodes)
        self.addCleanup(self.watched.close)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)

    def secured(self, etcd):
        """A cluster and its three nodes, on S3 with TLS, users and encryption."""
        auth = {"user": "root", "password": PASSWORD}
        cluster = self.backed_up(
            etcd,
            self.tls(),
            etcd={"binary": etcd.binary("etcd"), "auth": auth},
            snapshot={**self.bucket(), **LOGGED, **self.sealed()},
        )
        cluster.variables = CREDENTIALS
        nodes = cluster.prepare(3)
        self.found(cluster, nodes)
        nodes[0].ctl("user", "add", f"root:{PASSWORD}")
        nodes[0].ctl("user", "grant-role", "root", "root")
        nodes[0].ctl("auth", "enable")
        for each in nodes:
            each.options = (*each.options, f"--user=root:{PASSWORD}")
        command(nodes[0], "snapshot", "save")
        return cluster, nodes

    def recover(self, node) -> None:
        """Kill the only node, delete its disk, and restore the newest state."""
        lose(node)
        if self.gateway is not None:
            self.gateway.close()
        node.start()
        until("it sees the loss", lambda: node.view() and node.view()["plan"]["code"])
        command(node, "recover", "--yes", "--now")
        node.wait_ready(FORMING)

    def put(self, cluster, node):
        """Write keys that the cluster checks later, and return their revision."""
        cluster.write(node)
        answer = json.loads(node.ctl("put", "mark", "x", "-w", "json"))
        return int(answer["header"]["revision"])
