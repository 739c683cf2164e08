"""Copies a snapshot stream of etcd into an upload, and packs it on the way."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from attrs import define, field

from twisted.internet.defer import Deferred

from e2d.archive.packing import SnapshotPacker
from e2d.interfaces import EtcdError, IByteSource, IEtcdClient, IUpload
from e2d.support.files import RunInPool


@define(eq=False, repr=False)
class StreamCopy:
    """
    One attempt to copy etcd's snapshot stream into an upload.

    :param progress: called with the number of bytes that etcd has sent so far.
    :ivar raft_term: the member's term when the stream began.
    """

    _client: IEtcdClient
    _run_in_pool: RunInPool
    _packing: SnapshotPacker
    _progress: Callable[[int], None]
    raft_term: int = field(default=0, init=False)
    _source: IByteSource | None = field(default=None, init=False)
    _closing: Deferred[None] | None = field(default=None, init=False)

    def close_stream(self) -> None:
        """Close etcd's snapshot stream now, whatever the snapshot's upload is doing."""
        if self._source is not None and self._closing is None:
            self._closing = Deferred.fromCoroutine(self._source.close())

    async def run(self, upload: IUpload) -> bool:
        """
        Copy etcd's snapshot into an upload and complete it; abort it on failure.

        :return: False if `close_stream` was called before the end of the stream.
        """
        try:
            complete = await self._copy_stream(upload)
            if complete:
                if end := await self._run_in_pool(self._packing.finish):
                    await upload.write(end)
                await upload.complete()
        except BaseException:
            await upload.abort()
            raise
        if not complete:
            await upload.abort()
        return complete

    async def _copy_stream(self, upload: IUpload) -> bool:
        self.raft_term = (await self._client.status()).raft_term
        source = self._source = await self._client.snapshot()
        reading = Deferred.fromCoroutine(source.read())
        try:
            while piece := await reading:
                if self._closing is not None:
                    return False
                # Read the next piece while this one is packed and written.
                reading = Deferred.fromCoroutine(source.read())
                packed = await self._run_in_pool(partial(self._packing.update, piece))
                if packed:
                    await upload.write(packed)
                self._progress(self._packing.snapshot_bytes)
        except EtcdError:
            if self._closing is None:
                raise
            return False
        finally:
            reading.addErrback(lambda _ignored: None)  # type: ignore[unused-awaitable]
            await (self._closing or source.close())
        return True
