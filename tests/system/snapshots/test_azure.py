"""Daemons, agents and commands with a store on Azurite."""

from __future__ import annotations

import signal

from tests.harness.nodes.agents import AgentTestCase, keys_of
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    lose,
    start,
)
from tests.harness.stores.azurite import (
    Azurite,
    ScriptedAzure,
    sas_token,
    section,
    shared_azurite,
)
from tests.harness.watching import until
from tests.options import long


@long
class AzureTests(RestoreTestCase):
    """Nodes that e2d runs."""

    def test_total_loss(self) -> None:
        """Three nodes come back from encrypted backups, and from another account's."""
        server = shared_azurite()
        tls = self.tls()
        snapshot = {"file": f"az://{server.container()}/etcd/", "encryption": True}
        key = str(tls.authority.write_key())
        cluster = self.backed_up(tls=tls, caKey=key, snapshot=snapshot)
        second = server.variables("second") | {
            "AZURE_STORAGE_KEY": "",
            "AZURE_STORAGE_SAS_TOKEN": sas_token("rwl", "second"),
        }
        file = tls.directory / "azure-credentials"
        file.write_text(section("second", second))
        named = {"E2D_AZURE_CREDENTIALS_FILE": str(file)}
        cluster.variables = server.variables() | named
        nodes = cluster.found()
        for node in nodes:
            self.assertEqual(node.log().count("soft-deleted"), 1)
            self.assertRegex(node.log(), "(?i)warn.*soft-deleted")
        cluster.write(nodes[0], 5)
        command(nodes[0], "wait", "--for", "backed-up")
        lose(*nodes)
        copy = f"az://second.blob.invalid/{server.container('second')}/"
        command(nodes[0], "snapshot", "copy", "--to", copy)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        lose(*nodes)
        for node in nodes:
            node.configure(snapshot={**snapshot, "file": copy})
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        self.assertNotIn("sig=", "".join(node.log() for node in nodes))

    def single(self, server: Azurite, url: str):
        """A node that was not started."""
        keys = {"requiredClusterSize": 1, "discovery": None, "snapshot": {"file": url}}
        node = self.backed_up(**keys).add("n1")
        node.variables = server.variables()
        return node

    def test_no_container(self) -> None:
        """No cluster is created, and the past cannot be read."""
        node = self.single(shared_azurite(), "az://missing/")
        node.start()
        self.assertIn("ContainerNotFound", str(await_code(node, "E2D-H07")))
        past = ("snapshot", "list", "--store-as-of", "2024-01-01T00:00:00Z")
        self.assertIn("undelete", command(node, *past, code=1).err)

    def test_init_with_private_ca(self) -> None:
        """``e2d init`` reaches the store once its CA is trusted."""
        pki = self.tls().directory
        server = shared_azurite("--cert", f"{pki}/leaf.crt", "--key", f"{pki}/leaf.key")
        url = f"az://{server.container(ca=f'{pki}/ca.crt')}/etcd"
        node = self.single(server, url)
        init = (*node.program, "init", "--store", url, "--out-dir", f"{node.root}/out")
        self.assertIn("SSL_CERT_FILE", node.run(*init).err)
        node.variables["SSL_CERT_FILE"] = f"{pki}/ca.crt"
        done = node.run(*init)
        self.assertEqual(done.code, 0, done)
        self.assertIn("azure-credentials", done.out + done.err)
        self.assertIn("soft-deleted", done.err)
        self.assertIn("soft-deleted", command(node, "snapshot", "list").err)

    def test_interrupted(self) -> None:
        """A command and the daemon end while the server hangs."""
        mock = ScriptedAzure()
        self.addCleanup(mock.stop)
        node = self.single(Azurite(mock.endpoint), "az://backups/")
        words = ("snapshot", "list", "-c", str(node.config))
        process = self.spawn(node, *node.program, *words)
        until("the command asks", lambda: mock.paths)
        process.send_signal(signal.SIGINT)
        self.assertNotIn("Traceback", process.communicate(timeout=FORMING)[0])
        self.assertEqual(len(mock.paths), 1)
        node.start()
        until("the daemon asks", lambda: mock.paths[1:])
        self.assertEqual(node.stop(), 0)


@long
class AzureAgentTests(AgentTestCase):
    """An agent beside a plain etcd."""

    def test_reload(self) -> None:
        """Its backups have all keys, and a reload takes up new credentials."""
        server = shared_azurite()
        [member] = self.plain()
        agent = self.agent(member, snapshot={"file": f"az://{server.container()}/"})
        file = agent.root / "azure-credentials"
        agent.variables = server.variables() | {"E2D_AZURE_CREDENTIALS_FILE": str(file)}
        agent.start()
        self.stored(1, agent)
        self.stored(self.put("second", "2"), agent)
        self.assertEqual(self.fetched(agent), keys_of(member))
        wrong = server.variables() | {"AZURE_STORAGE_KEY": "AAAA"}
        file.write_text(section("first", wrong))
        agent.send(signal.SIGHUP)
        until("the new key is refused", lambda: "answered 403" in agent.log())
        file.unlink()
        self.stored(self.put("third", "3"), agent)
