"""A real etcd whose store hangs: no stream stays open, and nothing piles up."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import repeat
from threading import Event

import boto3
from botocore.config import Config

from twisted.internet import reactor  # noqa: TID251 - real threads
from twisted.internet.defer import CancelledError, Deferred

from e2d.snapshots.stores.s3.client import MultipartUpload
from e2d.support.machine.threads import StoreThreads
from tests.harness.cases import TestCase
from tests.harness.clients.load import Gateway
from tests.harness.clouds.discovery_sources import serve
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.stores.s3_proxy import FaultyProxy, hang
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long, scaled

MEGABYTES = 40
"""More than the parts of an upload and the buffers of gRPC hold."""


@on_newest_line
class DefragmentTests(DaemonTestCase):
    """S3 hangs in the parts of an upload."""

    skip = s3_missing()

    def test_defragment(self, etcd: EtcdLine) -> None:
        """A defragmentation ends meanwhile, and a snapshot follows the hang."""
        server = shared_s3()
        proxy = FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)
        node = self.serving(etcd)
        gateway = Gateway(node.client)
        for number in range(MEGABYTES):
            gateway.put(f"large/{number}", os.urandom(500_000).hex())
        gateway.close()
        node.stop()
        node.variables = CREDENTIALS
        node.configure(
            snapshot={
                "file": f"s3://{server.bucket()}/",
                "s3": {**server.keys(), "endpoint": proxy.endpoint},
                "compression": False,
            }
        )
        proxy.faults = {"part": repeat(hang)}
        node.serve()
        until("a part hangs", lambda: "part" in proxy.seen)
        done = node.etcdctl("defrag", "--command-timeout=45s", seconds=scaled(60))
        self.assertEqual(done.code, 0, done.err)
        node.wait_status("it warns", lambda said: " hangs: " in str(said["warnings"]))
        proxy.faults = {}
        proxy.over.set()
        node.wait_status("it is saved", lambda said: said["snapshots"]["taken"])


class _SlowReader(BaseHTTPRequestHandler):
    """Takes a part at a megabyte a second."""

    protocol_version = "HTTP/1.1"

    def do_PUT(self) -> None:
        """Read it, and answer."""
        left = int(self.headers["Content-Length"])
        while left and (block := self.rfile.read(min(left, 65536))):
            left -= len(block)
            self.server.on_block()
            time.sleep(0.06)
        self.send_response_only(200)
        self.send_header("ETag", "etag")
        self.send_header("Content-Length", "0")
        self.end_headers()


class SlowPartTests(TestCase):
    """S3 over a slow network."""

    @long
    async def test_longer_than_the_time_limit(self) -> None:
        """The socket's time limit holds for each block, not for a whole part."""
        server = ThreadingHTTPServer(("127.0.0.1", 0), _SlowReader)
        server.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        client = boto3.client(
            "s3",
            endpoint_url=f"http://127.0.0.1:{serve(self, server)}",
            region_name="us-east-1",
            aws_access_key_id="key",
            aws_secret_access_key="secret",
            config=Config(
                connect_timeout=5,
                retries={"total_max_attempts": 1},
                request_checksum_calculation="when_required",
            ),
        )
        self.addCleanup(client.close)
        etags = []

        async def call(_action: str, question: Callable[[object], str]) -> str:
            etags.append(question(client))
            return etags[-1]

        key, size = {"Bucket": "backups", "Key": "key"}, 12 << 20
        upload = MultipartUpload(
            call=call, url="s3://", name="key", key=key, upload_id="1", part_bytes=size
        )
        counts: set[int] = set()
        server.on_block = lambda: counts.add(upload.blocks_sent)
        await upload.write(bytes(size))
        self.assertGreater(len(counts), 2, "the count shows no progress")
        self.assertEqual(etags, ["etag"])


class StoreThreadsTests(TestCase):
    """`StoreThreads` with a single thread, which hangs."""

    async def test_cancelled(self) -> None:
        """A call that was cancelled while it waited never runs."""
        pool, answer, calls = StoreThreads(reactor), Event(), []
        pool.threads.adjustPoolsize(maxthreads=1)
        pool.threads.start()
        self.addCleanup(pool.threads.stop)
        hung = Deferred.fromCoroutine(pool.run(answer.wait))
        late = Deferred.fromCoroutine(pool.run(lambda: calls.append("late")))
        late.cancel()
        answer.set()
        await hung
        await pool.run(lambda: calls.append("next"))
        self.failureResultOf(late, CancelledError)
        self.assertEqual(calls, ["next"])
