"""
Refuses unsigned backups, and finds those that are less protected than configured.

A node that signs accepts only snapshots and segments that one of its keys has signed. A
passphrase counts unless the node has a signing key, which may be stronger and less
widely known.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import Enum

from twisted.logger import Logger

from e2d.advice import Advice, Command
from e2d.archive.errors import KeyMissing
from e2d.archive.manifest import check_signature
from e2d.archive.passphrase_signatures import (
    PASSPHRASE_SIGNATURE,
    is_signed_by_passphrase,
)
from e2d.archive.sealing import WrappedKey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys


class Weakness(Enum):
    """A flaw in a backup's protection, which only causes a warning."""

    UNPROTECTED = (
        "is neither encrypted nor signed by a key of this node, although"
        " snapshot.encryption is on: use it only if you trust everybody who can write"
        " to the snapshot store"
    )
    UNENCRYPTED = "is not encrypted, although snapshot.encryption is on"
    UNSIGNED = (
        "has no signature that this node can check, so tampering may not be noticed"
    )
    NO_CHECKSUM = "has no checksum, so damaged values cannot be noticed"
    MISREAD = Advice(
        "depends on a passphrase file that e2d 1.1 or older misread: keep that file,"
        " and run ",
        Command("e2d snapshot rekey"),
    )
    MISREAD_SIGNER = Advice(
        "is signed with a signing key file that is not plain UTF-8: follow the advice"
        " of ",
        Command("e2d config check"),
    )


type Warn = Callable[[str, Weakness], object]
"""A callback that warns of a weakly protected backup, given its name and the flaw."""


def log_weakness(subject: str, weakness: Weakness) -> None:
    """Log a warning that a part of a backup is not properly encrypted or signed."""
    Logger().warn("{subject} {weakness}", subject=subject, weakness=weakness.value)


def may_need_passphrase(document: Mapping[str, object], keys: SnapshotKeys) -> bool:
    """Whether a manifest or header claims a passphrase's signature that would count."""
    return PASSPHRASE_SIGNATURE in document and not keys.signing_keys


def require_signature(
    document: Mapping[str, object], wrapped: Sequence[WrappedKey], keys: SnapshotKeys
) -> None:
    """
    Check that one of our keys or passphrases has signed a backup. Blocks.

    :param document: a manifest, or a segment's header.
    :param wrapped: the encrypted copies of the backup's data key.
    :raises KeyMissing: none of them has.
    :raises ArchiveError: the document was changed after it was signed.
    """
    try:
        check_signature(document, keys.trusted_keys)
    except KeyMissing:
        if not (wrapped and may_need_passphrase(document, keys)):
            raise
        if not _is_signed_by_passphrase(document, wrapped, keys):
            keys.opening_keys.unwrap(wrapped)  # asks for the passphrase, which checks
            raise


def unsigned_original() -> KeyMissing:
    """The error for the file that may be Go e2d's snapshot, or anybody's."""
    return KeyMissing(
        "snapshot.file names a single file, as for Go e2d; that snapshot is not signed,"
        " so e2d cannot tell who wrote it",
        to_check=True,
    )


def examine(
    document: Mapping[str, object],
    wrapped: Sequence[WrappedKey],
    keys: SnapshotKeys,
    *,
    signed: bool = False,
) -> tuple[bool, list[Weakness]]:
    """
    Check how a backup is signed and encrypted. Blocks.

    :param document: a manifest, or a segment's header.
    :param wrapped: the encrypted copies of the backup's data key; empty if the backup
        is not encrypted.
    :param signed: whether a trusted key's signature has been verified already.
    :return: whether one of our keys or passphrases signed the document, and the ways in
        which the backup is less protected than configured.
    :raises ArchiveError: the document was changed after it was signed.
    """
    signed = signed or _is_signed(document, keys.trusted_keys)
    signed = signed or _is_signed_by_passphrase(document, wrapped, keys)
    weaknesses = []
    if keys.encrypts and not wrapped:
        weaknesses.append(Weakness.UNENCRYPTED if signed else Weakness.UNPROTECTED)
    elif keys.expects_signature and not signed:
        weaknesses.append(Weakness.UNSIGNED)
    if _is_misread(wrapped, keys):
        weaknesses.append(Weakness.MISREAD)
    if keys.misread_keys and _is_signed(document, keys.misread_keys):
        weaknesses.append(Weakness.MISREAD_SIGNER)
    return signed, weaknesses


def _is_signed(document: Mapping[str, object], keys: Sequence[bytes]) -> bool:
    try:
        check_signature(document, keys)
    except KeyMissing:
        return False
    return True


def _is_signed_by_passphrase(
    document: Mapping[str, object], wrapped: Sequence[WrappedKey], keys: SnapshotKeys
) -> bool:
    phrases = [phrase for phrase in keys.passphrases if not phrase.misread]
    return is_signed_by_passphrase(document, wrapped, phrases)


def _is_misread(wrapped: Sequence[WrappedKey], keys: SnapshotKeys) -> bool:
    if not any(phrase.misread for phrase in keys.passphrases):
        return False
    fitting = (phrase for phrase in keys.passphrases if phrase.opens(wrapped))
    return next((phrase.misread for phrase in fitting), False)
