"""
The signature that a passphrase adds to a manifest, or to the header of a change log
segment.

It has a field of its own. A node with a signing key still demands that key's signature,
since a passphrase may be weaker or more widely known.
"""

from __future__ import annotations

import hmac
import json
from collections.abc import Mapping, Sequence

from e2d.advice import Advice, Command
from e2d.archive.errors import ArchiveError
from e2d.archive.recipients import Passphrase
from e2d.archive.sealing import WrappedKey

PASSPHRASE_SIGNATURE = "passphrase_signature"  # noqa: S105 - the name of a field

_ADDED_LATER = {
    PASSPHRASE_SIGNATURE,
    "signature",
    "signed_by",
    "verified",
    "verified_at",
}
"""
The fields of a manifest that the passphrase's signature does not cover.

``verified`` and ``verified_at`` are added after a drill, perhaps by a node that lacks
the passphrase or runs an older e2d.
"""


def with_passphrase_signature(
    document: Mapping[str, object],
    wrapped: Sequence[WrappedKey],
    passphrase: Passphrase | None,
) -> dict[str, object]:
    """
    Return a copy of a backup's manifest or header. It is signed with the passphrase, if
    that passphrase decrypts the backup.

    :param wrapped: the backup's data key, encrypted for each recipient.
    """
    signed = dict(document)
    if passphrase is not None and (key := passphrase.signing_key(wrapped)):
        signed[PASSPHRASE_SIGNATURE] = _signature(document, key)
    return signed


def is_signed_by_passphrase(
    document: Mapping[str, object],
    wrapped: Sequence[WrappedKey],
    passphrases: Sequence[Passphrase],
) -> bool:
    """
    Whether one of the passphrases has signed a backup's manifest or header.

    :param wrapped: the encrypted copies of the backup's data key.
    :raises ArchiveError: a passphrase decrypts the data key, but the signature does not
        match.
    """
    if PASSPHRASE_SIGNATURE not in document:
        return False
    given = str(document[PASSPHRASE_SIGNATURE]).encode("utf-8", "replace")
    for passphrase in passphrases:
        if key := passphrase.signing_key(wrapped):
            if hmac.compare_digest(_signature(document, key).encode(), given):
                return True
            raise ArchiveError(
                Advice(
                    "it was edited or damaged after it was signed with the passphrase:"
                    " choose another backup from ",
                    Command("e2d snapshot list"),
                )
            )
    return False


def _signature(document: Mapping[str, object], key: bytes) -> str:
    covered = {name: document[name] for name in document.keys() - _ADDED_LATER}
    text = json.dumps(covered, sort_keys=True, separators=(",", ":"))
    return hmac.digest(key, text.encode(), "sha256").hex()
