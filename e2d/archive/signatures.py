"""
Signatures that authorize a restore to replace clusters, made with a key that decrypts
their backups.

A restore's claim tells the old members to stop. The HMAC on the claim needs a secret
that old and new nodes share. After the loss of the CA's key there is no such secret,
but the old nodes know the keys for which they encrypted their backups.

Only the ids of the replaced clusters are signed. A command can do that before the
restore begins, so the daemon never sees the operator's escrow key. A signature that is
copied into another claim stops the same clusters, and no other.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable, Sequence

from e2d.archive.recipients import Key
from e2d.model import ClusterID

MAX_SIGNATURES = 16
"""
The maximum number of signatures that authorize one restore.

It is more than a node has keys. With RSA-4096 they take 12 kB.
"""


def sign_replacement(
    replaced: Iterable[ClusterID], keys: Sequence[Key]
) -> list[dict[str, str]]:
    """
    Authorize a restore to replace clusters, by signing their IDs with each key that can
    sign. Return the signatures as JSON objects.
    """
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
    Whether one of the keys has signed a permission for a restore to replace exactly
    these clusters.

    :param signatures: the signatures to check; may be any JSON value.
    """
    message = _message(replaced)
    given = signatures[:MAX_SIGNATURES] if isinstance(signatures, list) else ()
    return any(
        key.has_signed(message, _decode(entry.get("signature")))
        for entry in given
        for key in keys
        if isinstance(entry, dict) and entry.get("key") == key.name
    )


def _message(replaced: Iterable[ClusterID]) -> bytes:
    """
    The message that is signed to authorize replacing these clusters.

    It begins with text, so that the CA's key never signs something that is a
    certificate.
    """
    ids = ",".join(f"{cluster_id:016x}" for cluster_id in sorted(set(replaced)))
    return f"e2d-replaces-v1 {ids}".encode("ascii")


def _decode(value: object) -> bytes:
    try:
        return b64decode(value, validate=True) if isinstance(value, str) else b""
    except ValueError:
        return b""
