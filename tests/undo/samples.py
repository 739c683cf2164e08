"""Builds comparisons and histories from literals."""

import json
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcd3.etcdrpc import kv_pb2

from e2d.archive.rows import Selection
from e2d.archive.segments import Mark
from e2d.interfaces import KeyValue
from e2d.model.changes import Change
from e2d.undo.comparison import Comparison
from e2d.undo.key_history import KeyHistory

NOON = datetime(2026, 3, 3, 12, tzinfo=UTC)
REVISION = 7
"""Of all present keys."""


def _with_lease(value):
    return value if isinstance(value, tuple) else (value, 0)


def compared(past, present, gone=(), together=1):
    """
    Each of the two maps keys to values, or to pairs of a value and a lease.

    :param together: so many keys of the past were written in each revision.
    """
    comparison = Comparison()
    comparison.add_past(
        (key, _with_lease(each)[1], place // together, _with_lease(each)[0])
        for place, (key, each) in enumerate(past.items())
    )
    comparison.add_range(
        (),
        [
            KeyValue(
                key=key,
                value=_with_lease(each)[0],
                lease=_with_lease(each)[1] or None,
                create_revision=2,
                mod_revision=REVISION,
                version=1,
            )
            for key, each in present.items()
        ],
    )
    for lease in gone:
        comparison.note_gone(lease)
    return comparison


def put(revision, key, value=b"secret", version=1):
    """As etcd stores it."""
    row = kv_pb2.KeyValue(key=key, value=value, mod_revision=revision, version=version)
    return Change(revision, is_delete=False, row=row.SerializeToString())


def delete(revision, key):
    """Likewise."""
    row = kv_pb2.KeyValue(key=key)
    return Change(revision, is_delete=True, row=row.SerializeToString())


def at(seconds):
    """A time after noon."""
    return NOON + timedelta(seconds=seconds)


def history_of(*changes, marks=None, values=False):
    """Of the prefix ``/a``. The marks map revisions to seconds after noon."""
    keys = Selection(b"/a", is_prefix=True)
    history = KeyHistory(keys, values=values, every_key=True)
    history.add(changes)
    for revision, seconds in (marks or {}).items():
        history.add_mark(Mark(at(seconds), at(seconds), revision))
    return history


def stored_objects(state):
    """What a real API server stored ``before`` a namespace was ``marked``."""
    path = Path(__file__).parents[1] / "fixtures/kubernetes-1.34.json"
    found = json.loads(path.read_text())[state]
    return {key.encode(): b64decode(value) for key, value in found.items()}
