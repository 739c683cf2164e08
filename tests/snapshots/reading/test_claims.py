"""Claims between nodes that share no signing key."""

from __future__ import annotations

import json
from pathlib import Path

from attrs import evolve
from cryptography.hazmat.primitives.asymmetric import ec

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.packing import OpeningKeys
from e2d.archive.recipients import (
    Passphrase,
    PrivateKey,
    PublicKey,
    Secret,
    parse_key,
)
from e2d.archive.signatures import sign_replacement
from e2d.model import GIVEN_FILE, RestoreClaim, SnapshotSource
from e2d.snapshots.reading.claims import decode_restore_claim
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.snapshots.writing.claiming import StoreClaims
from simulation.snapshot_store import MemorySnapshotStore
from tests.cluster.builders import LINEAGE
from tests.cluster.restores import PROPOSAL
from tests.options import slow
from tests.pki.samples import ca_key

FIXTURE = Path(__file__).parents[2] / "fixtures/released/restore-claim-signed-1.json"
NAME = f"{LINEAGE}/000002.json"
ASSUMED = evolve(PROPOSAL, assumed=True)

RSA = parse_key(ca_key())
SECRET = Secret(bytes(range(32)))
PHRASE = Passphrase("correct horse", b"s" * 16)
_CURVE = ec.generate_private_key(ec.SECP256R1())
ESCROW, ESCROW_PUBLIC = PrivateKey(_CURVE), PublicKey(_CURVE.public_key())


def keys_of(ca, *keys):
    """The keys of a node whose CA gives this signing key."""
    return SnapshotKeys(
        signing_keys=(ca,), trusted_keys=(ca,), opening_keys=OpeningKeys(keys=keys)
    )


def stops(content, *keys):
    """Whether a claim stops an old node that knows these keys."""
    return decode_restore_claim(NAME, content, keys_of(b"old", *keys)).proposal.assumed


class SignedClaimTests(SynchronousTestCase):
    """The restorer has a new CA."""

    def written(self, claim, *keys, given=()):
        """The claim as a restorer with these keys stores it."""

        async def load():
            return keys_of(b"new", *keys)

        async def load_given():
            return list(given)

        store = MemorySnapshotStore()
        self.successResultOf(StoreClaims(store, load, load_given).claim(claim))
        return store.content[NAME]

    def test_public_key_is_enough(self):
        """The old nodes verify with what they have sealed for, and nothing else."""
        content = self.written(RestoreClaim.of(ASSUMED), ESCROW)
        self.assertTrue(stops(content, RSA, ESCROW_PUBLIC))
        self.assertFalse(stops(content, RSA, SECRET))

    @slow
    def test_released(self):
        """Each kind of key verifies the signatures of format 1."""
        content = FIXTURE.read_bytes()
        salted_anew = Passphrase("correct horse", b"t" * 16)
        found = [stops(content, each) for each in (RSA, SECRET, salted_anew)]
        self.assertEqual(found, [True, True, True])
        self.assertFalse(stops(content, Passphrase("wrong horse", b"s" * 16)))

    def test_given(self):
        """A command's signatures count for its own snapshot only."""
        given = sign_replacement(ASSUMED.replaces, [ESCROW])
        of_file = RestoreClaim.of(evolve(ASSUMED, source=SnapshotSource(GIVEN_FILE)))
        self.assertTrue(stops(self.written(of_file, given=given), ESCROW_PUBLIC))
        stored = self.written(RestoreClaim.of(ASSUMED), given=given)
        self.assertFalse(stops(stored, ESCROW_PUBLIC))

    def test_other_clusters(self):
        """Signatures do not stop a cluster that was added to the claim."""
        document = json.loads(self.written(RestoreClaim.of(ASSUMED), ESCROW))
        document["replaces"].append("c7")
        self.assertFalse(stops(json.dumps(document).encode(), ESCROW_PUBLIC))

    def test_harmless_claims(self):
        """A claim that stops nobody has no signatures to copy."""
        withdrawn = evolve(RestoreClaim.of(ASSUMED), withdrawn=True)
        for claim in (RestoreClaim.of(PROPOSAL), withdrawn):
            self.assertNotIn(b"signatures", self.written(claim, ESCROW))

    def test_malformed(self):
        """Whatever stands for the signatures, the claim is read and stops nobody."""
        document = json.loads(FIXTURE.read_bytes())
        named = [{"key": RSA.name, "signature": each} for each in (7, "é", "", "AAAA")]
        for junk in (None, "x", {}, [7, [], {}], named):
            content = json.dumps(document | {"signatures": junk}).encode()
            self.assertFalse(stops(content, RSA))


class GivenSignaturesTests(SynchronousTestCase):
    """A command leaves its signatures in the data directory."""

    def test_round_trip(self):
        """The daemon reads them, and deletes them with the snapshot."""
        root = Path(self.mktemp()).absolute()
        (root / "e2d").mkdir(parents=True)
        work = WorkDirectory(str(root))
        self.assertEqual(work.given_signatures(), [])
        work.put_signatures([{"key": "old"}])
        work.remove_given()
        work.put_signatures([{"key": "new"}])
        self.assertEqual(work.given_signatures(), [{"key": "new"}])
        (path,) = work.given_files()
        Path(path).write_text("[{")
        self.assertEqual(work.given_signatures(), [])
