"""The files of a rotation of the CA, and the backups that depend on them."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.recipients import unwrap_key
from e2d.archive.signatures import sign_replacement
from e2d.cluster.recovery.documents import proposal_to_json
from e2d.etcd.certs.ca_directory import CADirectory, first_defect
from e2d.etcd.certs.pem_files import CertificateError
from e2d.etcd.certs.rotator import CARotator
from e2d.model.trust import RotationOrder, Stage
from e2d.snapshots.reading.claims import decode_restore_claim, restore_claim_name
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.support.loop_state import LoopState
from tests.cluster.builders import SERVING
from tests.cluster.restores import PROPOSAL
from tests.etcd.certs.samples import NOW, RELEASED, make_files
from tests.etcd.on_disk import at_once
from tests.options import slow


def stops_members(signers, keys) -> bool:
    """Whether a claim that only ``signers`` have signed stops a node with ``keys``."""
    document = {
        **proposal_to_json(evolve(PROPOSAL, assumed=True)),
        "format": 1,
        "signatures": sign_replacement(PROPOSAL.replaces, signers),
    }
    name = restore_claim_name(PROPOSAL.lineage, PROPOSAL.generation)
    claim = decode_restore_claim(name, json.dumps(document).encode(), keys)
    return claim.proposal.assumed


class DirectoryTests(SynchronousTestCase):
    """`CADirectory`."""

    def setUp(self) -> None:
        """A node that has the next CA."""
        self.pki = Path(self.mktemp()).absolute()
        self.files = make_files(self.pki)
        self.order = self.next_order()

    def next_order(self) -> RotationOrder:
        """Put a new CA there."""
        (old,), (new,) = self.files.trusted(), make_files(self.pki / "next").trusted()
        return RotationOrder(serial=1, old=old, new=new, goal=Stage.DROP)

    def go(self, *stages: int) -> None:
        """Enter stages; the files work in each."""
        for stage in map(Stage, stages):
            self.files.enter(stage, self.order, NOW)
            self.files.prepare(self.order, NOW)
            self.assertEqual(self.files.stage(self.order), stage)
            self.assertIsNone(first_defect(self.files.configuration, NOW))

    @slow
    def test_backups(self) -> None:
        """Each stage opens and trusts what any has written; the original did not."""
        keys = [load_keys(self.files.configuration)]
        for stage in (1, 2, 3):
            self.go(stage)
            keys.append(load_keys(self.files.configuration))
        self.files.finish(self.order)
        self.assertEqual(keys[2].recipients[0].name, f"key {self.order.new}")
        self.order = self.next_order()
        self.go(1, 2, 3)
        for reader in (*keys, load_keys(self.files.configuration)):
            for writer in keys:
                wrapped = [each.wrap(bytes(32)) for each in writer.recipients]
                self.assertEqual(
                    unwrap_key(wrapped, reader.opening_keys.keys), bytes(32)
                )
                self.assertIn(writer.signing_key, reader.trusted_keys)

    @slow
    def test_stolen_key(self) -> None:
        """A CA that an earlier rotation brought is not trusted once it is moved out."""
        self.go(1, 2, 3)
        self.files.finish(self.order)
        before = load_keys(self.files.configuration)
        stolen = before.signing_key
        self.order = evolve(self.next_order(), serial=2)
        self.go(1, 2, 3)
        self.files.finish(self.order)
        kept = load_keys(self.files.configuration)
        self.assertIn(stolen, kept.trusted_keys)
        self.assertTrue(stops_members(before.opening_keys.keys[:1], kept))
        (self.pki / "aside" / self.order.old).rename(self.mktemp())
        moved = load_keys(self.files.configuration)
        self.assertNotIn(stolen, moved.trusted_keys)
        self.assertFalse(stops_members(before.opening_keys.keys[:1], moved))
        named = load_keys(self.files.configuration, [f"{self.pki}/aside/next-1/ca.key"])
        self.assertIn(stolen, named.trusted_keys)

    @slow
    def test_abort(self) -> None:
        """The old CA comes back, and the new key is kept for what it has sealed."""
        self.go(1, 2, 3, 2, 1, 0)
        self.assertEqual(self.files.issuer(), self.order.old)
        self.assertTrue((self.pki / "aside" / self.order.new / "ca.key").exists())

    @slow
    def test_undone(self) -> None:
        """After the end, both CAs come from ``aside``, with or without ``caKey``."""
        with_key = self.files.configuration
        for configuration in (with_key, evolve(with_key, ca_key=None)):
            self.files = CADirectory(configuration)
            self.go(1, 2, 3)
            self.files.finish(self.order)
            following = evolve(self.next_order(), serial=2)
            self.order = evolve(self.order, goal=Stage.TRUST)
            self.go(2, 1)
            self.assertEqual(self.files.issuer(), self.order.old)
            self.order = evolve(self.order, goal=Stage.DROP)
            self.go(2, 3)
            self.order = following

    def test_no_way_back(self) -> None:
        """The missing file is named before anything is ordered."""
        self.go(1, 2, 3)
        (self.pki / "aside" / self.order.old / "ca.key").unlink()
        error = self.assertRaises(
            CertificateError, self.files.check_way_back, self.order, NOW
        )
        self.assertIn(f"aside/{self.order.old}/ca.key does not exist", str(error))

    @slow
    def test_killed_between_key_and_certificate(self) -> None:
        """Without the CA's key, the pair is completed, and the old one stays whole."""
        self.files = CADirectory(evolve(self.files.configuration, ca_key=None))
        old = (self.pki / "peer.crt").read_bytes()
        self.go(1, 2)
        (self.pki / "peer.crt").write_bytes(old)
        self.go(2, 1, 0)
        self.assertEqual((self.pki / "peer.crt").read_bytes(), old)

    def test_bundle_by_hand(self) -> None:
        """The order in a person's file skips no stage, and a third CA stays."""
        (third,) = make_files(self.pki / "third").trusted()
        parts = [
            (self.pki / each / "ca.crt").read_text() for each in ("next", "third", "")
        ]
        (self.pki / "ca.crt").write_text("".join(parts))
        self.files.adopt(self.order)
        self.assertEqual(self.files.stage(self.order), Stage.TRUST)
        self.go(2, 3)
        self.assertEqual(list(self.files.trusted()), [self.order.new, third])

    def test_another_ca(self) -> None:
        """A node that has made its own next CA is told which one it needs."""
        make_files(self.pki / "next")
        error = self.assertRaises(CertificateError, self.files.prepare, self.order, NOW)
        self.assertIn(f"put the files of the CA {self.order.new} there", str(error))

    def test_link(self) -> None:
        """Files of another tool are refused before anything changes."""
        (self.pki / "peer.crt").symlink_to(
            (self.pki / "peer.crt").rename(self.pki / "x")
        )
        error = self.assertRaises(CertificateError, self.files.next_ca, NOW)
        self.assertIn("not a link", str(error))

    def test_released(self) -> None:
        """The first format of the record is read, and written the same."""
        shutil.copy(RELEASED, self.pki / "rotation.json")
        order, finished = self.files.record()
        assert order is not None
        self.assertEqual((order.goal, finished), (Stage.ISSUE, False))
        self.files.adopt(order)
        self.assertEqual((self.pki / "rotation.json").read_text(), RELEASED.read_text())

    def rotator(self, clock: Clock, accept_keys=lambda _: None) -> CARotator:
        """One that has found the same files several times."""
        rotator = CARotator(
            clock=clock,
            files=self.files,
            run_in_pool=at_once,
            utc_now=lambda: NOW,
            loop=LoopState(clock, lambda: NOW),
            child=lambda: SERVING,
            started_with=lambda: None,
            accept_keys=lambda keys: succeed(accept_keys(keys)),
            use_key=lambda: succeed(None),
        )
        rotator.startService()
        clock.pump([0, 3, 3])
        return rotator

    def test_parsed_after_change(self) -> None:
        """Unchanged files are not parsed again, and any change is noticed at once."""
        clock, looks = Clock(), []
        self.addCleanup(self.rotator(clock, looks.append).stopService)
        for name in ("ca.crt", "peer.crt", "next/ca.key", "rotation.json"):
            looks.clear()
            clock.advance(3)
            self.assertEqual(looks, [])
            if name == "rotation.json":
                self.files.adopt(self.order)
            with (self.pki / name).open("a") as file:
                file.write("\n")
            clock.advance(3)
            self.assertEqual(len(looks), 1, name)
            clock.advance(3)

    def test_started_by_an_older_version(self) -> None:
        """An etcd whose CAs are not known is restarted only for a rotation."""
        clock = Clock()
        rotator = self.rotator(clock)
        before = rotator.ca_file()
        self.files.adopt(self.order)
        self.go(1)
        clock.advance(3)
        self.assertEqual(
            [each and each.report.loaded for each in (before, rotator.ca_file())],
            [True, False],
        )
        self.successResultOf(rotator.stopService())
        self.assertEqual(clock.getDelayedCalls(), [])
