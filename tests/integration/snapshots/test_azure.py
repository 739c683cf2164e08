"""The Azure store on Azurite, and on a mock for the answers that only Azure gives."""

from __future__ import annotations

import json
import os
from collections.abc import Awaitable
from pathlib import Path
from urllib.parse import unquote

from twisted.internet import reactor  # noqa: TID251 - real sockets need a real one
from twisted.internet.defer import Deferred

from e2d.interfaces import RemovalDenied, StoredObject, StoreError
from e2d.snapshots.plugins import open_plugin
from e2d.snapshots.stores.adapters import try_upload
from e2d.snapshots.stores.objects import read_document
from e2d.support.machine.threads import SnapshotThreads
from simulation.contracts.driving import driven
from tests.harness.cases import TestCase
from tests.harness.stores.azurite import (
    Azurite,
    ScriptedAzure,
    container_token,
    sas_token,
    section,
    shared_azurite,
)
from tests.options import long
from tests.snapshots.stores.contract import StoreContract


class AzureTestCase(TestCase):
    """A pool of threads, and a file of credentials."""

    timeout = 120

    def open(self, server: Azurite, container: str) -> None:
        """Set ``self.store``."""
        self.pool = SnapshotThreads(reactor)
        self.pool.threads.start()
        self.addCleanup(self.pool.threads.stop)
        self.server = server
        self.file = Path(self.mktemp()).absolute()
        file = {"E2D_AZURE_CREDENTIALS_FILE": str(self.file)}
        self.patch(os, "environ", {**os.environ, **server.variables(), **file})
        self.store = open_plugin(f"az://{container}/etcd/", self.pool.run)

    def log_in(self, **variables: str) -> None:
        """Write other credentials than the account's key to the file."""
        others = {**self.server.variables(), "AZURE_STORAGE_KEY": "", **variables}
        self.file.write_text(section("first", others))

    def drive(self, done: Deferred[None]) -> object:
        """Trial waits for it."""
        return done

    async def fails(self, call: Awaitable, word: str, kind: type = StoreError) -> None:
        """The call raises exactly this kind of error, in one line without a secret."""
        with self.assertRaises(StoreError) as caught:
            await call
        self.assertIs(type(caught.exception), kind, caught.exception)
        self.assertIn(word, str(caught.exception))
        self.assertNotRegex(str(caught.exception), "\n|sig=|SECRET")

    async def all_fail(self, word: str) -> None:
        """No kind of request succeeds, or finds an object missing or present."""
        await self.fails(self.store.objects(), word)
        await self.fails(read_document(self.store, "a"), word)
        await self.fails(self.store.create("a", b""), word)
        await self.fails(try_upload(self.store, "a"), word)


class AzuriteTests(AzureTestCase, StoreContract):
    """`AzureStore` on a server that checks signatures, and ignores ``startFrom``."""

    def setUp(self) -> None:
        """Open a new container."""
        self.open(shared_azurite(), shared_azurite().container())

    @driven
    async def test_age(self) -> None:
        """An object's age comes from the server's clock."""
        await self.assert_ages()

    @driven
    async def test_no_container(self) -> None:
        """A missing container is not an empty store."""
        self.store = open_plugin("az://missing", self.pool.run)
        await self.all_fail("ContainerNotFound")

    @driven
    async def test_paths(self) -> None:
        """A path is a folder with or without its slash, and is taken as written."""
        top = self.store.url.removesuffix("/etcd/")
        for path in ("etcd", "etcd2%20+~/"):
            await open_plugin(f"{top}/{path}", self.pool.run).write("a", b"")
        self.assertEqual(await self.store.objects(), (StoredObject("a", 0),))
        found = await open_plugin(top, self.pool.run).objects()
        self.assertEqual([blob.name for blob in found], ["etcd/a", "etcd2%20+~/a"])

    @driven
    async def test_new_credentials(self) -> None:
        """The file is read again after a failure, and at a reload."""
        self.log_in(AZURE_STORAGE_SAS_TOKEN=sas_token("rwl", year=2020))
        await self.all_fail("credentials")
        self.log_in(AZURE_STORAGE_SAS_TOKEN=f"?{sas_token('rwl')}")
        await try_upload(self.store, "a")
        self.log_in(AZURE_STORAGE_SAS_TOKEN=sas_token("rl"))
        self.store.reconnect()
        self.assertEqual(await self.store.objects(), ())
        await self.fails(try_upload(self.store, "a"), "grant")

    @driven
    async def test_right_to_delete(self) -> None:
        """A container's SAS token removes objects only with the right ``d``."""
        container = self.store.url.split("/")[2]
        self.log_in(AZURE_STORAGE_SAS_TOKEN=container_token("rwl", container))
        await self.store.write("a", b"")
        await self.fails(self.store.remove("a"), "rights", RemovalDenied)
        self.log_in(AZURE_STORAGE_SAS_TOKEN=container_token("rwdl", container))
        self.store.reconnect()
        await self.store.remove("a")
        self.assertEqual(await self.store.objects(), ())

    @driven
    async def test_replacement_aborted(self) -> None:
        """An aborted upload leaves the earlier object."""
        await self.store.write("a", b"old")
        upload = await self.store.upload("a", 10)
        for _ in range(6):
            await upload.write(bytes(2**20))
        await upload.abort()
        self.assertEqual(await read_document(self.store, "a"), b"old")


DATE = "Mon, 01 Jan 2024 00:00:00 GMT"


def listing(*names: str, marker: str = "") -> tuple[int, str, dict[str, str]]:
    """See https://learn.microsoft.com/rest/api/storageservices/list-blobs."""
    blobs = "".join(
        f"<Blob><Name>etcd/{name}</Name><Properties><Content-Length>1</Content-Length>"
        f"<Last-Modified>{DATE}</Last-Modified><Content-Type/></Properties></Blob>"
        for name in names
    )
    content = f"<Blobs>{blobs}</Blobs><NextMarker>{marker}</NextMarker>"
    return 200, f"<EnumerationResults>{content}</EnumerationResults>", {}


def refusal(status: int, code: str) -> tuple[int, str, dict[str, str]]:
    """An error that quotes the request."""
    return status, f"<Error><Code>{code}</Code><Message>SECRET</Message></Error>", {}


class ScriptedTests(AzureTestCase):
    """`AzureStore` with a SAS token, on a mock."""

    def setUp(self) -> None:
        """Start the mock."""
        self.mock = ScriptedAzure()
        self.open(Azurite(self.mock.endpoint), "backups")
        self.addCleanup(self.mock.stop)
        self.log_in(AZURE_STORAGE_SAS_TOKEN="sig=SECRET")

    @driven
    async def test_large_listing(self) -> None:
        """A listing begins at the name, passes empty pages, and stops when full."""
        self.mock.answers = [listing(marker="1"), listing(*"mnopqr", marker="2")]
        page = await self.store.objects_after("m", 4)
        self.assertEqual([blob.name for blob in page.objects], list("nopq"))
        self.assertTrue(page.more)
        self.assertIn("startFrom=etcd/m", unquote(self.mock.paths[0]))
        self.assertEqual(len(self.mock.paths), 2)

    @driven
    async def test_bad_listings(self) -> None:
        """A web page is not an empty store, and disorder would hide objects."""
        self.mock.answers = [(200, "<html/>", {}), listing("a/b", "a.json")]
        await self.fails(self.store.objects(), "list")
        await self.fails(self.store.objects(), "sorted")

    @driven
    async def test_other_refusals(self) -> None:
        """Only Azure's codes tell that an object exists, or is missing."""
        for answer in (refusal(409, "ContainerBeingDeleted"), (404, "SECRET", {})):
            self.mock.answers = [answer]
            await self.all_fail(str(answer[0]))

    @driven
    async def test_removal_denied(self) -> None:
        """A missing right and immutability are denials; a bad token is a failure."""
        for status in ("403", "409"):
            part = f"--b\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status} No\r\n\r\n--b--\r\n"
            headers = {"Content-Type": "multipart/mixed; boundary=b"}
            self.mock.answers = [(202, part, headers)]
            await self.fails(self.store.remove("a"), status, RemovalDenied)
        self.mock.answers = [refusal(403, "AuthorizationPermissionMismatch")]
        await self.fails(self.store.remove("a"), "grant", RemovalDenied)
        self.mock.answers = [refusal(403, "AuthenticationFailed")]
        await self.fails(self.store.remove("a"), "expiry")

    @driven
    async def test_broken_download(self) -> None:
        """The rest is fetched, but never from another version of the blob."""
        self.store = type(self.store)(self.store.url, self.pool.run, 60, 0.05)
        headers = {"ETag": "1", "Last-Modified": DATE}
        half = (200, "ab", {**headers, "Content-Length": "4"})
        headers["Content-Range"] = "bytes 2-3/4"
        self.mock.answers = [half, (206, "cd", headers)]
        self.assertEqual(await read_document(self.store, "a"), b"abcd")
        self.mock.answers = [half, (206, "cd", {**headers, "ETag": "2"})]
        await self.fails(read_document(self.store, "a"), "read a")

    @long
    @driven
    async def test_outage(self) -> None:
        """Three seconds of errors fail no request."""
        self.mock.answers = [refusal(503, "ServerBusy")]
        reactor.callLater(3, self.mock.answers.__setitem__, 0, listing("a"))
        self.assertEqual(await self.store.objects(), (StoredObject("a", 1),))

    @driven
    async def test_hangs(self) -> None:
        """Each call ends, and an upload takes only a few blocks meanwhile."""
        self.store = type(self.store)(self.store.url, self.pool.run, 0.05, 0.05)
        await self.all_fail("did not answer")
        upload = await self.store.upload("a", 10**9)
        for _ in range(4):
            await upload.write(bytes(2**20))
        await self.fails(upload.write(b"x"), "did not answer")
        await self.fails(upload.complete(), "write a")

    @driven
    async def test_managed_identity(self) -> None:
        """The identity service is asked for a token, and named if it refuses."""
        self.log_in(AZURE_CREDENTIAL_TYPE="managed_identity", AZURE_CLIENT_ID="mine")
        token = json.dumps({"access_token": "SECRET", "expires_on": "4000000000"})
        self.mock.answers = [(400, "", {}), (200, token, {}), listing()]
        await self.fails(self.store.objects(), "identity")
        self.assertEqual(await self.store.objects(), ())
        self.assertIn("client_id=mine", self.mock.paths[1])

    @driven
    async def test_malformed_settings(self) -> None:
        """They fail before any request."""
        for variables in (
            {"AZURE_STORAGE_KEY": "SECRET!"},
            {"AZURE_STORAGE_SAS_TOKEN": "SECRET"},
            {"AZURE_CREDENTIAL_TYPE": "typo"},
            {
                "AZURE_TENANT_ID": "<my tenant>",
                "AZURE_CLIENT_ID": "mine",
                "AZURE_CLIENT_SECRET": "SECRET",
                "AZURE_AUTHORITY_HOST": self.mock.endpoint,
            },
        ):
            self.log_in(**variables)
            await self.all_fail("credentials")
        self.assertEqual(self.mock.paths, [])
