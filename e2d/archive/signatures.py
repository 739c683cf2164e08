"""
Signatures by which the holder of a key that opens backups replaces clusters.

A claim's HMAC needs a secret that old and new nodes share. After the loss of the CA's
key there is none, but the old nodes know the keys that they sealed their backups for.

Only the ids of the replaced clusters are signed. A command can do that before the
restore begins, so the daemon never sees an escrow key. A signature that is copied into
another claim stops the same clusters, and no other.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable, Sequence

from e2d.archive.recipients import Key
from e2d.model import ClusterID

MAX_SIGNATURES = 16
"""In one claim: more than a node has keys. Of RSA-4096 they take 12 kB."""


def sign_replacement(
    replaced: Iterable[ClusterID], keys: Sequence[Key]
) -> list[dict[str, str]]:
    """Sign with each key that can; the result is JSON."""
    message = _message(replaced)
    return [
        {"key": key.name, "signature": b64encode(signature).decode("ascii")}
        for key in keys[:MAX_SIGNATURES]
        if (signature := key.sign(message)) is not None
    ]


def is_replacement_signed(
    replaced: Iterable[ClusterID], signatures: object, keys: Sequence[Key]
) -> bool:
    """
    Whether one of these keys has signed that exactly these clusters are replaced.

    :param signatures: any JSON value.
    """
    message = _message(replaced)
    given = signatures[:MAX_SIGNATURES] if isinstance(signatures, list) else ()
    return any(
        key.has_signed(message, _decode(each.get("signature")))
        for each in given
        for key in keys
        if isinstance(each, dict) and each.get("key") == key.name
    )


def _message(replaced: Iterable[ClusterID]) -> bytes:
    """It begins with text, so that the CA's key signs nothing that is a certificate."""
    ids = ",".join(f"{each:016x}" for each in sorted(set(replaced)))
    return f"e2d-replaces-v1 {ids}".encode("ascii")


def _decode(value: object) -> bytes:
    try:
        return b64decode(value, validate=True) if isinstance(value, str) else b""
    except ValueError:
        return b""
