"""Serves a store in memory as a bucket of S3."""

from __future__ import annotations

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice, takewhile
from threading import Thread
from urllib.parse import parse_qsl, unquote

from e2d.snapshots.stores.s3.client import S3Timeouts
from e2d.snapshots.stores.s3.store import open_s3_store
from tests.config.loading import loaded
from tests.harness.cases import SynchronousTestCase
from tests.harness.stores.s3_server import CREDENTIALS
from tests.snapshots.crowded import CrowdedStore
from tests.snapshots.saved import at_once


class Bucket(ThreadingHTTPServer):
    """
    Serves a store in memory. Like Amazon's, it takes keys as they are.

    :ivar refusals: the status and the code, by a method or by a prefix that is listed.
    :ivar most: how many keys it lists at once.
    :ivar starts: whether it knows ``start-after``.
    :ivar tokens: whether it gives continuation tokens.
    :ivar markers: whether it knows ``marker``.
    """

    headers: tuple[tuple[str, str], ...] = ()

    def __init__(self, store: CrowdedStore) -> None:
        super().__init__(("127.0.0.1", 0), Exchange)
        self.store, self.most, self.starts = store, 1000, True
        self.tokens = self.markers = True
        self.refusals: dict[str, tuple[int, str]] = {}
        self.requests: list[str] = []
        self.listed = 0

    def versions(self, _query: dict[str, str]) -> bytes | None:
        """It has no answer to ListObjectVersions."""
        return None

    def listing(self, query: dict[str, str]) -> str:
        """The answer to ListObjects or ListObjectsV2."""
        prefix, most = query["prefix"], min(self.most, int(query["max-keys"]))
        start = query.get("start-after", "") if self.starts else ""
        if self.markers and "list-type" not in query:
            start = query.get("marker", "")
        after = max(query.get("continuation-token", start), prefix[:-1])
        names = (each for each in self.store.names_after(after) if each >= prefix)
        found = list(islice(takewhile(lambda n: n.startswith(prefix), names), most + 1))
        self.listed += len(found[:most])
        parts = [
            f"<Contents><Key>{each}</Key><Size>1</Size></Contents>"
            for each in found[:most]
        ]
        if len(found) > most:
            token = f"<NextContinuationToken>{found[most - 1]}</NextContinuationToken>"
            parts.append(f"<IsTruncated>true</IsTruncated>{token * self.tokens}")
        return f"<ListBucketResult><Name>b</Name>{''.join(parts)}</ListBucketResult>"


class Exchange(BaseHTTPRequestHandler):
    """One request."""

    server: Bucket

    def do_GET(self) -> None:
        """List, read or remove."""
        bucket, (path, _, rest) = self.server, self.path.partition("?")
        key = unquote(path).removeprefix("/b/")
        query = dict(parse_qsl(rest, keep_blank_values=True))
        bucket.requests.append(self.command)
        refusal = bucket.refusals.get(query.get("prefix", self.command))
        status, body = 200, bucket.store.content.get(key)
        if "versions" in query:
            body = bucket.versions(query)
        elif "prefix" in query:
            body = bucket.listing(query).encode()
        if refusal or body is None:
            status, code = refusal or (404, "NoSuchKey")
            body = f"<Error><Code>{code}</Code><Message>no</Message></Error>".encode()
        self.send_response_only(status)
        for header in bucket.headers:
            self.send_header(*header)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_HEAD = do_DELETE = do_GET


class BucketCase(SynchronousTestCase):
    """Starts the server."""

    scheme = "http"

    def serve(self, store: CrowdedStore, kind: type[Bucket] = Bucket) -> None:
        """Serve these objects."""
        self.patch(os, "environ", {**os.environ, **CREDENTIALS})
        self.bucket = kind(store)
        Thread(target=self.bucket.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(self.bucket.server_close)
        self.addCleanup(self.bucket.shutdown)

    def open(self, path: str = "/"):
        """A store in the bucket."""
        url = f"s3://b{path}"
        endpoint = f"{self.scheme}://127.0.0.1:{self.bucket.server_port}"
        keys = f"endpoint: '{endpoint}', region: us-east-1, pathStyle: true"
        options = loaded(f"snapshot: {{file: '{url}', s3: {{{keys}}}}}").snapshot
        return open_s3_store(url, options, at_once, S3Timeouts(attempts=1, outage=0))
