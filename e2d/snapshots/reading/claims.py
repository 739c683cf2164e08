"""
Names and decodes claims. `e2d.snapshots.writing.claiming` writes them.

A bootstrap creates ``founding-<number>.json``, and a restore creates
``<lineage>/<generation>.json``.
"""

from __future__ import annotations

from attrs import evolve

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import check_signature, parse_document
from e2d.archive.names import RESTORE_CLAIM
from e2d.archive.signatures import (
    is_replacement_signed,
)
from e2d.cluster.recovery.documents import proposal_from_json
from e2d.model import (
    RestoreClaim,
)
from e2d.snapshots.reading.encryption_keys import SnapshotKeys

FORMAT = 1


def restore_claim_name(lineage: str, generation: int) -> str:
    """The name in the store of the claim of a generation."""
    return f"{lineage}/{generation:06d}.json"


def parse_claim(content: bytes) -> dict[str, object]:
    """Parse a claim; an empty dict if it is invalid."""
    try:
        document = parse_document(content)
    except ArchiveError:
        return {}
    return document if document.get("format") == FORMAT else {}


def decode_restore_claim(name: str, content: bytes, keys: SnapshotKeys) -> RestoreClaim:
    """
    Decode a restore's claim.

    A claim that none of our keys has signed still reserves its generation, but stops no
    member.
    """
    parts = RESTORE_CLAIM.fullmatch(name)
    assert parts is not None
    lineage = parts["lineage"]
    generation = int(parts["generation"])
    unknown = RestoreClaim(lineage=lineage, generation=generation, proposal=None)
    document = parse_claim(content)
    try:
        proposal = proposal_from_json(document)
    except ValueError:
        return unknown
    if (proposal.lineage, proposal.generation) != (lineage, generation):
        return unknown
    try:
        if keys.signing_keys:
            check_signature(document, keys.trusted_keys)
    except ArchiveError:
        if not is_replacement_signed(
            proposal.replaces, document.get("signatures"), keys.claim_keys
        ):
            proposal = evolve(proposal, assumed=False)
    return evolve(
        RestoreClaim.of(proposal), withdrawn=document.get("withdrawn") is True
    )
