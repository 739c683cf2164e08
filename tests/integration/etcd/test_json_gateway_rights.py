"""The JSON gateway gives no client a right that it lacks over gRPC."""

from __future__ import annotations

import contextlib
import ssl
from pathlib import Path

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import E2D, DaemonTestCase
from tests.options import long

REQUESTS = {
    "get a": ("kv/range", {"key": "YQ=="}),
    "get b": ("kv/range", {"key": "Yg=="}),
    "put a a": ("kv/put", {"key": "YQ==", "value": "YQ=="}),
    "del b": ("kv/deleterange", {"key": "Yg=="}),
    "user list": ("auth/user/list", {}),
    "defrag": ("maintenance/defragment", {}),
    "member list": ("cluster/member/list", {}),
    "lease grant 60": ("lease/grant", {"TTL": 60}),
    "lease list": ("lease/leases", {}),
    "alarm list": ("maintenance/alarm", {}),
}
"""Commands of etcdctl, and the same requests in JSON."""

USERS = (
    "user add root:pw",
    "user grant-role root root",
    "user add e2d:pw",
    "user grant-role e2d root",
    "user add etcd-server:pw",
    "user grant-role etcd-server root",
    "role add shop",
    "role grant-permission shop read a",
    "user add shop:pw",
    "user grant-role shop shop",
    "auth enable",
)


@on_newest_line
class RightsTests(DaemonTestCase):
    """One node with the certificates of ``e2d init``."""

    def certs(self, *words: str) -> None:
        """Run ``e2d certs``."""
        done = self.node.run(*E2D, "certs", *words)
        self.assertEqual(done.code, 0, done)

    def connect(self, directory: str | None) -> Gateway:
        """A JSON client with the certificate in a directory, or without any."""
        tls = ssl.create_default_context(cafile=self.node.root / "pki/ca.crt")
        if directory:
            files: Path = self.node.root / directory
            tls.load_cert_chain(files / "client.crt", files / "client.key")
        client = Gateway(self.node.client, tls=tls)
        self.addCleanup(client.close)
        return client

    def over_json(self, client: Gateway) -> set[str]:
        """The requests that succeed."""
        allowed = set()
        for name, (path, body) in REQUESTS.items():
            with contextlib.suppress(GatewayError):
                client.call(f"/v3/{path}", **body)
                allowed.add(name)
        return allowed

    def over_grpc(self, etcd: EtcdLine, commands, *flags: str) -> set[str]:
        """The commands that succeed with the certificate that has no name."""
        etcdctl = (
            etcd.binary("etcdctl"),
            f"--endpoints=https://127.0.0.1:{self.node.client}",
            "--cacert=pki/ca.crt",
            "--cert=nameless/client.crt",
            "--key=nameless/client.key",
            *flags,
        )
        run = self.node.run
        return {each for each in commands if run(*etcdctl, *each.split()).code == 0}

    @long
    def test_rights(self, etcd: EtcdLine) -> None:
        """A client needs a certificate, and with authentication a user's rights."""
        self.node = node = self.daemon(etcd)
        for ca in ("pki", "other"):
            self.certs("init", "--cert-dir", ca)
        generate = ("generate", "client", "--cert-dir")
        self.certs(*generate, "other")
        self.certs(*generate, "pki", "--out-dir=nameless", "--client-cn=")
        node.configure(
            caCert=str(node.root / "pki/ca.crt"),
            caKey=str(node.root / "pki/ca.key"),
            certs={"clientCommonName": "e2d", "jsonGateway": True},
        )
        node.serve()
        client = self.connect("nameless")
        self.assertEqual(self.over_json(client), set(REQUESTS))
        for refused in (None, "other"):
            self.assertEqual(self.over_json(self.connect(refused)), set())

        self.assertEqual(self.over_grpc(etcd, USERS), set(USERS))
        for refused in (None, "other", "pki"):
            self.assertEqual(self.over_json(self.connect(refused)), set())
        anonymous = self.over_grpc(etcd, REQUESTS)
        self.assertNotIn("get a", anonymous)
        # curl sends this header, and Patroni does not. etcd treats them differently.
        for headers in ({"Accept": "*/*"}, {}):
            client.headers = headers
            self.assertEqual(self.over_json(client) - anonymous, set(), headers)

        login = client.call("/v3/auth/authenticate", name="shop", password="pw")
        client.headers = {"Authorization": login["token"]}
        allowed = self.over_json(client)
        self.assertEqual(allowed & {"get a", "get b", "put a a"}, {"get a"})
        self.assertEqual(allowed, self.over_grpc(etcd, REQUESTS, "--user=shop:pw"))
