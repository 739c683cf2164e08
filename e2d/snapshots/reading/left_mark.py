"""
The mark that a cluster writes into a snapshot store that it has left.

The mark notes the ``beat`` of each heartbeat in that store. Any other beat was written
later, and cancels the mark. So no clocks are compared when the cluster moves back, or
when only a copy of the cluster has left. The cluster that uses the store then removes
the cancelled mark, which would count again if the heartbeats were lost.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress

from attrs import frozen

from e2d.archive.manifest import MAX_MANIFEST_BYTES
from e2d.archive.names import LEFT_MARK
from e2d.formats import fields as check

# The mark is not signed, and its URL is shown in advice. So it must not look like code.
_URL = r"[a-z0-9+.-]{1,32}://[\w%+,./:=@~\[\]-]{1,2048}"
_url = check.nullable(check.matching(_URL, "a URL"))


@frozen(kw_only=True)
class LeftMark:
    """
    The content of a mark.

    :param file: the cluster's new ``snapshot.file``; None if the mark is damaged.
    :param endpoint: its new ``snapshot.s3.endpoint``, if it has one.
    :param beats: the beat of each heartbeat, by folder; None if the mark is damaged or
        was written by hand. No heartbeat cancels such a mark.
    """

    file: str | None = None
    endpoint: str | None = None
    beats: Mapping[str, object] | None = None

    @property
    def destination(self) -> str:
        """The new ``snapshot.file``, for a message."""
        return self.file or f"the new store (see {LEFT_MARK} in the old one)"

    def stands(self, beats: Mapping[str, str]) -> bool:
        """Whether no heartbeat came after the mark, given the store's present beats."""
        return self.beats is None or beats.items() <= self.beats.items()

    def encode(self) -> bytes:
        """Encode the mark as JSON."""
        store = {"file": self.file, "endpoint": self.endpoint}
        document = {"format": 1, **store, "beats": self.beats}
        return json.dumps(document, indent=1).encode() + b"\n"

    @classmethod
    def decode(cls, content: bytes) -> LeftMark:
        """Decode as much of a mark as is valid. A damaged mark is still a mark."""
        with suppress(check.InvalidDocument):
            fields = check.Fields(check.parse_json(content, MAX_MANIFEST_BYTES))
            return cls(
                file=fields.if_valid("file", _url),
                endpoint=fields.if_valid("endpoint", _url),
                beats=fields.if_valid("beats", check.typed(dict, "a JSON object")),
            )
        return cls()
