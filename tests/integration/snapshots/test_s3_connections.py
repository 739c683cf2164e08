"""The S3 store's connections: proxies, failures after a success, and TLS."""

from __future__ import annotations

import os
import ssl
from pathlib import Path

from e2d.snapshots.stores.objects import exists, pieces_of, read_document
from e2d.snapshots.stores.s3.client import S3Timeouts
from e2d.support.machine.clock import wall_clock
from simulation.certificates import TestAuthority
from simulation.contracts.driving import driven
from tests.harness.machines.names import resolve
from tests.harness.stores.s3_cases import ProxiedTestCase, refusal
from tests.harness.stores.s3_in_memory import BucketCase
from tests.harness.stores.s3_proxy import answer, cut, forward, lose_answer, refuse
from tests.harness.stores.s3_server import REGION, ROLE
from tests.snapshots.crowded import CrowdedStore

ODD = "a b/+%2F~é&=?#"


class RequestTests(ProxiedTestCase):
    """On a server that checks signatures."""

    def setUp(self) -> None:
        """Note the headers and sockets of the requests that are passed on."""
        super().setUp()
        self.headers = []
        self.connections = set()
        self.proxy.otherwise = self.note

    def note(self, asked) -> None:
        """Pass a request on."""
        self.headers.append(asked.headers)
        self.connections.add(asked.connection)
        forward(asked)

    async def use(self, store, name="a", content=b"x") -> None:
        """Make one request of each kind."""
        await store.write(name, content)
        self.assertEqual(await read_document(store, name), content)
        (found,) = (await store.objects_below(name, "", 9)).objects
        self.assertEqual((found.name, found.size_bytes), (name, len(content)))

    @driven
    async def test_odd_objects(self) -> None:
        """Odd names and empty objects work, also with a role."""
        os.environ["AWS_ENDPOINT_URL_STS"] = self.server.endpoint
        store = self.open("/", endpoint=self.proxy.endpoint, role=ROLE)
        await self.use(store, f"{ODD}1")
        await self.use(store, f"{ODD}2", b"")
        self.assertFalse(await exists(store, "missing"))

    @driven
    async def test_underscore(self) -> None:
        """A host name with an underscore is signed, and ``no_proxy`` may name it."""
        resolve(self, "shop_s3", "127.0.0.1")
        os.environ.update(http_proxy=self.proxy.endpoint, no_proxy="shop_s3")
        endpoint = self.server.endpoint.replace("127.0.0.1", "shop_s3")
        await self.use(self.open("/", endpoint=endpoint))
        os.environ["AWS_ENDPOINT_URL_S3"] = endpoint
        self.patch(type(self.server), "keys", lambda _: {"region": REGION})
        await self.use(self.open("/"), "b")
        self.assertEqual(self.proxy.seen, [])

    @driven
    async def test_one_connection(self) -> None:
        """Routine requests share a connection, even if an object is missing."""
        await self.use(self.store, "a")
        await self.store.write("b", bytes(100_000))
        await self.store.read("b", lambda reader: list(pieces_of(reader)))
        self.assertTrue(await exists(self.store, "a"))
        self.assertFalse(await exists(self.store, "missing"))
        await self.store.create("c", b"x")
        await self.store.remove_at_once(["a", "b", "c"])
        self.assertEqual(len(self.connections), 1)

    @driven
    async def test_proxy(self) -> None:
        """Requests go through ``http_proxy``."""
        os.environ.update(http_proxy=self.proxy.endpoint, no_proxy="")
        await self.use(self.open("/"))
        self.assertEqual(self.proxy.seen, ["write", "read", "list"])

    @driven
    async def test_attempts(self) -> None:
        """A failure on a connection that has worked is reported with advice."""
        store = self.open(
            "/", S3Timeouts(attempts=1, outage=0), endpoint=self.proxy.endpoint
        )
        calls = {
            "write": lambda: store.write("a", b"x"),
            "read": lambda: read_document(store, "a"),
            "list": store.objects,
        }
        for kind, fault, words in [
            ("write", lose_answer, "check the network"),
            ("write", refuse(403, "AccessDenied"), "s3:PutObject"),
            ("read", refuse(404, "NoSuchBucket"), "create the bucket"),
            ("read", refuse(503, "SlowDown"), "temporary"),
            ("list", answer(200, b"<html/>"), "not an S3 service"),
            ("list", cut, "check the network"),
        ]:
            await self.use(store)
            self.proxy.faults = {kind: iter([fault])}
            self.assertIn(words, await refusal(calls[kind]()))

    @driven
    async def test_repeated(self) -> None:
        """A write is repeated after an error, even one with the status 200."""
        await self.use(self.store)
        self.proxy.faults = {"write": iter([refuse(200, "InternalError")])}
        await self.use(self.store, "b")
        self.assertIn("attempt=2", self.headers[3]["amz-sdk-request"])

    @driven
    async def test_condition(self) -> None:
        """Only a conditional write has a condition."""
        await self.store.create("a", b"old")
        await self.use(self.store)
        await self.store.create("b", b"x")
        self.assertEqual(self.headers[-1]["If-None-Match"], "*")


class TlsTests(BucketCase):
    """A server with TLS that closes each connection."""

    scheme = "https"

    def certify(self, name: str) -> Path:
        """Give the server a certificate of a new CA, and return the CA's file."""
        folder = Path(self.mktemp())
        folder.mkdir()
        authority = TestAuthority.make(folder, wall_clock(), name)
        leaf = authority.issue("server", names=["127.0.0.1"])
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(leaf.cert, leaf.key)
        return authority.ca

    def test_cas(self) -> None:
        """A changed file of CAs takes effect, and no other CA is trusted."""
        self.serve(CrowdedStore())
        self.bucket.store.content["a"] = b"x"
        accept = self.bucket.get_request
        self.bucket.get_request = lambda: (
            self.tls.wrap_socket(accept()[0], server_side=True),
            ("", 0),
        )
        cas, store = self.certify("first"), self.open()
        os.environ["AWS_CA_BUNDLE"] = str(cas)
        self.successResultOf(read_document(store, "a"))
        self.certify("second").replace(cas)
        self.successResultOf(read_document(store, "a"))
        self.certify("unknown")
        failure = self.failureResultOf(read_document(store, "a"))
        self.assertIn("AWS_CA_BUNDLE", str(failure.value))
