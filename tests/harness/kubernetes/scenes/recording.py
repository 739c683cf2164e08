"""
Every change that a real control plane made during the scenes, from an empty etcd on.

``python -m tests.harness.kubernetes.scenes.record`` makes the fixture again.
"""

import json
import lzma
import re
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from typing import NamedTuple

from etcd3.etcdrpc import kv_pb2

from e2d.archive.segments import Mark
from e2d.interfaces import KeyValue
from e2d.model.changes import Change

FIXTURE = Path(__file__).parents[3] / "fixtures/kubernetes-scenes.json.xz"
DERIVED = re.compile(
    rb"/(ipaddresses|apiservices|pods|endpoints|endpointslices|replicasets/east)/"
)
"""What an undo leaves to Kubernetes. In ``east``, an operator owns the Deployment."""

ROOT = "/clusters/blue/"
"""The API server's ``--etcd-prefix``."""


class Row(NamedTuple):
    """
    A put or a delete.

    :param seconds: since 1970, when a watch reported it.
    :param version: 0 for a delete.
    """

    seconds: float
    revision: int
    key: bytes
    value: bytes
    create_revision: int
    version: int
    lease: int

    @property
    def mod_revision(self):
        """As in a ``KeyValue``."""
        return self.revision

    @property
    def at(self):
        """Its time."""
        return datetime.fromtimestamp(self.seconds, UTC)

    @property
    def is_delete(self):
        """Whether it deleted the key."""
        return not self.version

    def item(self):
        """The put, as a read returns it."""
        numbers = (self.create_revision, self.revision, self.version)
        return KeyValue(self.key, self.value, *numbers, self.lease or None)

    def change(self):
        """The row as the change log has it."""
        fields = {"key": self.key} if self.is_delete else self.item()._asdict()
        row = kv_pb2.KeyValue(**fields).SerializeToString()
        return Change(self.revision, self.is_delete, row)


class Mistake(NamedTuple):
    """
    The true extent of an incident.

    :param before: the revision just before the command was typed.
    :param last: that of its last delete.
    :param deleted: the keys that existed before and that it deleted, but no events.
    """

    before: int
    last: int
    deleted: frozenset[bytes]


class Recording(NamedTuple):
    """Changes in their order, and the mistakes among them by the name of the scene."""

    rows: list[Row]
    mistakes: dict[str, Mistake]

    def changes(self, after=0, last=float("inf")):
        """The changes after one revision, up to another."""
        return [row.change() for row in self.rows if after < row.revision <= last]

    def marks(self):
        """One mark a second, as the change log has."""
        latest = {row.at.replace(microsecond=0): row.revision for row in self.rows}
        second = timedelta(seconds=1)
        return [Mark(at + second, at + second, last) for at, last in latest.items()]

    def state(self, revision):
        """The `KeyValue` of every key at a revision, in the order of the keys."""
        last = {row.key: row for row in self.rows if row.revision <= revision}
        return {key: last[key].item() for key in sorted(last) if last[key].version}

    def save(self) -> None:
        """Replace the fixture. Latin-1 compresses much better than base64."""

        def plain(value):
            return value.decode("latin-1") if type(value) is bytes else sorted(value)

        FIXTURE.write_bytes(lzma.compress(json.dumps(self, default=plain).encode()))


@cache
def recorded():
    """The fixture's `Recording`. No mistake in it was undone."""
    rows, mistakes = json.loads(lzma.decompress(FIXTURE.read_bytes()))
    return Recording(
        [
            Row(seconds, revision, key.encode(), value.encode("latin-1"), *numbers)
            for seconds, revision, key, value, *numbers in rows
        ],
        {
            name: Mistake(before, last, frozenset(map(str.encode, keys)))
            for name, (before, last, keys) in mistakes.items()
        },
    )
