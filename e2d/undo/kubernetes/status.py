"""
Replaces the status of a stored pod or Job, and keeps all its other fields.

The numbers of fields are from ``generated.proto`` in ``core/v1`` and ``batch/v1``.
Kubernetes stores these kinds as protobuf or JSON.
"""

from __future__ import annotations

import json

from e2d.archive.rows import encode_fields, read_fields
from e2d.undo.kubernetes.envelope import PROTOBUF, read_document

_OBJECT = 2
_STATUS = 3
_NUMBERS = {"phase": 1, "qosClass": 9, "succeeded": 5, "completedIndexes": 7}


def as_pending(pod: bytes) -> bytes:
    """
    A pod as it is before a kubelet starts it.

    A kubelet takes the containers of an old status for failed, and its address may now
    be another pod's.
    """
    status = read_document(pod).get("status")
    if not status:
        return pod
    return _with_status(pod, phase="Pending", qosClass=status.get("qosClass", ""))


def completions(job: bytes) -> int:
    """The number of pods that must succeed for a Job to be complete."""
    spec = read_document(job).get("spec") or {}
    count = spec.get("completions") or spec.get("parallelism")
    return count if isinstance(count, int) and count > 0 else 1


def as_succeeded(job: bytes) -> bytes:
    """A Job with all its successes counted. Its controller then marks it complete."""
    count = completions(job)
    if (read_document(job).get("spec") or {}).get("completionMode") != "Indexed":
        return _with_status(job, succeeded=count)
    indexes = f"0-{count - 1}" if count > 1 else "0"
    return _with_status(job, succeeded=count, completedIndexes=indexes)


def with_status_of(value: bytes, later: bytes) -> bytes:
    """An object with a later version's status; that version if the formats differ."""
    if value.startswith(PROTOBUF) != later.startswith(PROTOBUF):
        return later
    if value.startswith(PROTOBUF):
        return _with_encoded(value, _field(_object(later), _STATUS))
    status = read_document(later).get("status")
    return _with_status(value, **status) if status else value


def _with_status(value: bytes, /, **status: str | int) -> bytes:
    if not value.startswith(PROTOBUF):
        return json.dumps(read_document(value) | {"status": status}).encode()
    fields = {
        _NUMBERS[name]: value.encode() if isinstance(value, str) else value
        for name, value in status.items()
    }
    return _with_encoded(value, encode_fields(fields))


def _with_encoded(value: bytes, status: bytes) -> bytes:
    inner = _replace(_object(value), _STATUS, status)
    return PROTOBUF + _replace(value.removeprefix(PROTOBUF), _OBJECT, inner)


def _object(value: bytes) -> bytes:
    return _field(value.removeprefix(PROTOBUF), _OBJECT)


def _field(message: bytes, number: int) -> bytes:
    return bytes(dict(read_fields(message)).get(number, b""))


def _replace(message: bytes, number: int, value: bytes) -> bytes:
    """Replace a field in a message that has no repeated ones."""
    return encode_fields(dict(read_fields(message)) | {number: value})
