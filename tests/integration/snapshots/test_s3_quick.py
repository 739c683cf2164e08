"""Requests that bypass botocore's client behave like its own."""

from __future__ import annotations

import os
import ssl
import time
from io import BytesIO
from pathlib import Path

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.config import Config
from botocore.session import Session
from urllib3 import HTTPResponse

from e2d.snapshots.stores.objects import exists, read_document
from e2d.snapshots.stores.s3.client import S3Timeouts
from e2d.snapshots.stores.s3.quick import QuickClient
from e2d.support.machine.clock import wall_clock
from simulation.certificates import TestAuthority
from simulation.contracts.driving import driven
from tests.harness.cases import SynchronousTestCase
from tests.harness.stores.s3_cases import ProxiedTestCase, refusal
from tests.harness.stores.s3_in_memory import BucketCase
from tests.harness.stores.s3_proxy import answer, cut, forward, lose_answer, refuse
from tests.harness.stores.s3_server import CREDENTIALS, ROLE
from tests.snapshots.crowded import CrowdedStore

ODD = "a b/+%2F~é&=?#"


def is_quick(headers) -> bool:
    """Only botocore's client numbers its attempts."""
    return "amz-sdk-request" not in map(str.lower, headers)


class QuickTests(ProxiedTestCase):
    """On a server that checks signatures."""

    def setUp(self) -> None:
        """Note the headers of the requests that are passed on."""
        super().setUp()
        self.headers = []
        self.proxy.otherwise = self.note

    def note(self, asked) -> None:
        """Pass a request on."""
        self.headers.append(asked.headers)
        forward(asked)

    async def use(self, store, name="a", content=b"x") -> None:
        """Make one request of each kind."""
        await store.write(name, content)
        self.assertEqual(await read_document(store, name), content)
        (found,) = (await store.objects_below(name, "", 9)).objects
        self.assertEqual((found.name, found.size_bytes), (name, len(content)))

    @driven
    async def test_all_but_the_first(self) -> None:
        """Later requests are quick, also with a role, odd names and no content."""
        os.environ["AWS_ENDPOINT_URL_STS"] = self.server.endpoint
        store = self.open("/", endpoint=self.proxy.endpoint, role=ROLE)
        await self.use(store, f"{ODD}1")
        await self.use(store, f"{ODD}2", b"")
        self.assertFalse(await exists(store, "missing"))
        self.assertEqual([*map(is_quick, self.headers)], [False] * 3 + [True] * 4)

    @driven
    async def test_proxy(self) -> None:
        """Quick requests go through ``http_proxy`` too."""
        os.environ.update(http_proxy=self.proxy.endpoint, no_proxy="")
        store = self.open("/")
        await self.use(store)
        await self.use(store)
        self.assertEqual([*map(is_quick, self.headers)], [False] * 3 + [True] * 3)

    @driven
    async def test_attempts(self) -> None:
        """A quick request that fails is the first attempt, and gets the same advice."""
        store = self.open("/", S3Timeouts(attempts=1), endpoint=self.proxy.endpoint)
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
        """A conditional write is left to the client, and no other one inherits it."""
        await self.store.create("a", b"old")
        await self.use(self.store)
        await self.store.create("b", b"x")
        self.assertEqual(self.headers[-1]["If-None-Match"], "*")


class AmazonTests(SynchronousTestCase):
    """The addresses and signatures for Amazon. Nothing is sent."""

    def connect(self, **options) -> None:
        """Make a client whose HTTP session answers by itself."""
        self.patch(os, "environ", dict(CREDENTIALS))
        session = Session()
        self.keys, self.sent, self.moves = session.get_credentials(), [], []
        self.errors = []
        client = session.create_client("s3", "eu-west-1", config=Config(**options))
        self.patch(client._endpoint.http_session, "send", self.send)
        self.client = QuickClient(client, self.keys)

    def send(self, request):
        """Redirect a request, fail it, or accept it."""
        self.sent.append(request)
        headers = {"x-amz-bucket-region": self.moves.pop()} if self.moves else {}
        body = HTTPResponse(BytesIO(), preload_content=False)
        status = self.errors.pop() if self.errors else 200
        return AWSResponse(request.url, 301 if headers else status, headers, body)

    def put(self):
        """Write an object, and return the last request."""
        self.client.put_object(Bucket="backups", Key="a", Body=b"x")
        return self.sent[-1]

    def test_redirect(self) -> None:
        """Quick requests follow the bucket to another region."""
        self.connect(request_checksum_calculation="when_required")
        self.put()
        self.moves.append("us-west-2")
        self.put()
        last = self.put()
        self.assertEqual((len(self.sent), is_quick(last.headers)), (4, True))
        self.assertEqual(last.url, "https://backups.s3.us-west-2.amazonaws.com/a")
        self.assertIn(b"/us-west-2/s3/", last.headers["Authorization"])

    def test_retry_quota(self) -> None:
        """Quick successes make up for repeated requests, so that these never end."""
        self.patch(time, "sleep", lambda _seconds: None)
        self.connect(
            request_checksum_calculation="when_required", retries={"mode": "standard"}
        )
        for _ in range(110):  # the quota is 500, and a repetition costs 5 or more
            self.errors += [500, 500]
            for _ in range(16):
                self.put()
        self.assertEqual(len(self.sent), 110 * 18)
        self.assertTrue(is_quick(self.sent[-1].headers))

    def test_signature(self) -> None:
        """It is botocore's for the present keys, with the bucket in the host name."""
        self.connect()
        self.client.list_objects_v2(Bucket="backups")
        self.keys.secret_key, self.keys.token = "renewed", "token"
        self.client.list_objects_v2(Bucket="backups", Prefix=ODD, MaxKeys=4)
        last = self.sent[-1]
        headers = {name: value.decode() for name, value in last.headers.items()}
        signature = headers.pop("Authorization").rpartition("=")[2]
        self.assertEqual(headers["X-Amz-Security-Token"], "token")
        self.assertTrue(is_quick(headers))
        request = AWSRequest("GET", last.url, headers)
        request.context["timestamp"] = headers["X-Amz-Date"]
        signer = S3SigV4Auth(self.keys, "s3", "eu-west-1")
        text = signer.string_to_sign(request, signer.canonical_request(request))
        self.assertEqual(signature, signer.signature(text, request))

    def test_other_signature(self) -> None:
        """The client keeps requests that it signs in another way."""
        self.connect(signature_version="s3")
        self.put()
        self.assertFalse(is_quick(self.put().headers))

    def test_unknown_header(self) -> None:
        """It also keeps those with a header that may depend on the content."""
        self.connect(request_checksum_calculation="when_supported")
        self.put()
        self.assertFalse(is_quick(self.put().headers))


class ConnectionTests(BucketCase):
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
        """The CAs are loaded again only after a change, and no others are trusted."""
        self.serve(CrowdedStore())
        self.bucket.store.content["a"] = b"x"
        accept, loads = self.bucket.get_request, []
        self.bucket.get_request = lambda: (
            self.tls.wrap_socket(accept()[0], server_side=True),
            ("", 0),
        )
        load = ssl.SSLContext.load_verify_locations
        self.patch(
            ssl.SSLContext, "load_verify_locations", lambda *a: loads.append(load(*a))
        )
        cas, store = self.certify("first"), self.open()
        os.environ["AWS_CA_BUNDLE"] = str(cas)
        for _ in range(5):
            self.successResultOf(read_document(store, "a"))
        self.assertEqual(len(loads), 2)  # the file's age is unknown after the first
        self.certify("second").replace(cas)
        self.successResultOf(read_document(store, "a"))
        self.certify("unknown")
        failure = self.failureResultOf(read_document(store, "a"))
        self.assertIn("AWS_CA_BUNDLE", str(failure.value))
