"""What a look at the store finds: the newest backup, heartbeats and claims."""

from __future__ import annotations

from datetime import timedelta
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import Deferred, fail, maybeDeferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.names import SnapshotName
from e2d.cluster.recovery.two_clusters import other_generation
from e2d.cluster.situation import Situation
from e2d.interfaces import JobFailed, StoredObject, StoreError
from e2d.model import FoundingClaim, RestoreClaim, StoreState
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.claims import decode_restore_claim
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.writing.claiming import StoreClaims
from simulation.snapshot_store import MemorySnapshotStore
from tests.cluster.builders import LINEAGE
from tests.cluster.recovery.two_clusters import newer
from tests.cluster.restores import POLICY, PROPOSAL
from tests.config.loading import beta, loaded
from tests.snapshots.reading.samples import CLAIM
from tests.snapshots.saved import INTERVAL, Saving

RELEASED = Path(__file__).parents[2] / "fixtures/released"
KEYS = SnapshotKeys(signing_keys=(b"k",), trusted_keys=(b"k",))
CLAIM_NAME = f"{LINEAGE}/000002.json"
FIRST = FoundingClaim(number=1, proposal_id=PROPOSAL.proposal_id)


async def keys():
    """The keys of a node that signs."""
    return KEYS


class SurveyTests(SynchronousTestCase):
    """A cluster has taken two snapshots."""

    def setUp(self):
        """Let it."""
        saving = self.saving = Saving()
        saving.founded()
        for each in (saving.heartbeats, saving.service):
            each.startService()
            self.addCleanup(each.stopService)
        saving.pass_seconds(1)
        saving.put()
        saving.pass_seconds(INTERVAL)
        self.content = saving.store.content
        _, self.newest = sorted(n[:-5] for n in self.content if n.endswith(".snap"))
        self.check = StoreCheck(
            clock=saving.clock,
            store=saving.store,
            keys=lambda: succeed(SnapshotKeys()),
            on_change=tuple,
        )

    def look(self, seconds=0.0):
        """The answer after some time."""
        self.saving.pass_seconds(seconds)
        return self.check.current_answer(0.0)

    def test_newest(self):
        """It finds the newest backup and the voters."""
        answer = self.look()
        self.assertEqual(answer.newest.source.name, self.newest)
        self.assertEqual([each.name for each in answer.clusters[0].voters], ["n1"])

    def test_log_is_behind(self):
        """A change log counts as up to date while it lacks a few seconds at most."""
        folder = SnapshotName.parse(self.newest).folder
        path, stored = heartbeat_path(folder), self.look().clusters[0]
        self.assertFalse(stored.is_logged)
        for ahead, seconds, is_logged in ((0, 99, True), (1, 5, True), (1, 6, False)):
            beat = evolve(
                decode_heartbeat(self.content[path], folder, ()),
                logged=stored.backup_revision,
                revision=stored.backup_revision + ahead,
                written_at=stored.backup_at + timedelta(seconds=seconds),
            )
            self.content[path] = encode_heartbeat(beat, None)
            self.assertEqual(self.look().clusters[0].is_logged, is_logged)

    def test_newest_missing(self):
        """An older backup does not take the place of one that the heartbeat names."""
        del self.content[f"{self.newest}.json"]
        answer = self.look()
        self.assertIsNone(answer.newest)
        self.assertRegex(answer.doubt, f"{self.newest[-8:]}.* not list")

    def test_two_lineages(self):
        """
        The heartbeat of another cluster is enough to leave the choice to a person.
        """
        self.content[f"{'a' * 16}/000001-{'b' * 16}/head.json"] = b"{}"
        self.assertIn("more than one cluster", self.look().doubt)

    def test_failure_after_claims(self):
        """A failure after the claims were read does not hide them."""
        self.content[CLAIM_NAME] = (RELEASED / "restore-claim-1.json").read_bytes()
        self.saving.store.refused = {"original": StoreError("503")}
        answer = self.look()
        self.assertEqual((answer.words, answer.claims), ("503", (CLAIM,)))

    def test_original_needs_its_configuration(self):
        """With any other, Go e2d's snapshot is only offered, with ``--unsigned``."""

        class WithOriginal(MemorySnapshotStore):
            async def original(self):
                return StoredObject("original", 5)

        def survey(text):
            keys = load_keys(loaded(text))
            return self.successResultOf(StoreSurvey(WithOriginal(), keys).run())[0]

        signs = "snapshot: {signingKey: ours}"
        self.assertEqual(survey(signs).newest.source.name, "original")
        for text in (beta(signs), beta("")):
            self.assertIsNone(survey(text).newest)
            self.assertEqual(survey(text).advice.arguments, ("original", "--unsigned"))

    def test_original_and_unknown_claim(self):
        """Go e2d's snapshot is not the newest if a restore may have followed it."""

        class WithOriginal(MemorySnapshotStore):
            async def original(self):
                return StoredObject("original", 5)

        store = WithOriginal(content={CLAIM_NAME: b'{"format": 99}'})
        self.check = StoreCheck(
            clock=self.saving.clock,
            store=store,
            keys=lambda: succeed(SnapshotKeys()),
            on_change=tuple,
        )
        self.assertIsNone(self.look().newest)
        self.assertIn("later restore", self.look().doubt)

    def test_hang_after_claims(self):
        """Claims count, and wake the loop, while the rest of the look still hangs."""
        self.content[CLAIM_NAME] = (RELEASED / "restore-claim-1.json").read_bytes()
        saving, hang, woken = self.saving, Deferred(), []
        saving.store.delays = {"original": lambda: hang}
        self.check = StoreCheck(
            clock=saving.clock,
            store=saving.store,
            keys=lambda: succeed(SnapshotKeys()),
            on_change=lambda: woken.append(1),
        )
        answer = self.look()
        self.assertEqual((answer.state, answer.claims), (StoreState.UNCLEAR, (CLAIM,)))
        self.assertEqual((answer.is_partial, woken), (True, [1]))
        hang.callback(None)
        self.assertEqual(self.look().state, StoreState.HOLDS)

    def test_hang_between_claims(self):
        """The latest claim is read first, and counts without the earlier ones."""
        self.content[CLAIM_NAME] = (RELEASED / "restore-claim-1.json").read_bytes()
        self.content[f"{LINEAGE}/000001.json"] = b"{"
        self.saving.store.delays = {"read": [Deferred(), succeed(None)].pop}
        self.assertEqual(self.look().claims, (CLAIM,))

    def test_failure_between_claims(self):
        """The claims of an earlier look are not lost over one that ends early."""
        self.content[CLAIM_NAME] = (RELEASED / "restore-claim-1.json").read_bytes()
        self.content[f"{LINEAGE}/000003.json"] = b"{"
        whole = self.look().claims
        self.saving.appointed, second = False, Deferred()
        self.saving.store.delays = {"read": [second, succeed(None)].pop}
        self.look()
        self.saving.store.refusal = StoreError("503")
        second.callback(None)
        answer = self.check.current_answer()
        self.assertEqual((answer.words, answer.claims), ("503", whole))

    def test_watched(self):
        """A heartbeat stands still only while it is the same and the store answers."""
        self.look()
        (moving,) = self.look(INTERVAL).clusters
        self.assertEqual((moving.moved, moving.still_for), (True, 0.0))
        self.saving.appointed = False
        self.assertEqual(self.look(100).clusters[0].still_for, 100)
        self.saving.store.refusal = StoreError("503")
        self.look(100)
        self.saving.store.refusal = None
        (again,) = self.look(100).clusters
        self.assertEqual((again.moved, again.still_for), (True, 0.0))

    def age_after(self, *ages):
        """The heartbeat's age when first seen, if the store gives these in turn."""
        self.saving.appointed, answers = False, list(ages)
        self.saving.store.age = lambda _name: maybeDeferred(answers.pop(0))
        self.look()
        return self.look(5).clusters[0].age_when_seen

    def test_age(self):
        """The store's clock is asked once, and shows how old the heartbeat was."""
        self.assertEqual(self.age_after(lambda: 40.0), 40.0)

    def test_no_age(self):
        """An age that is missing or absurd counts as none."""
        for age in (None, -5.0, 57 * 365 * 86400.0, float("nan")):
            self.check = evolve(self.check)
            self.assertEqual(self.age_after(lambda age=age: age), 0.0)

    def test_age_refused(self):
        """A store that refuses to give the age still answers."""
        self.assertEqual(self.age_after(lambda: fail(StoreError("403"))), 0.0)

    def test_age_after_outage(self):
        """The store's clock is not asked about a heartbeat from before an outage."""
        self.assertEqual(self.age_after(lambda: 40.0), 40.0)
        self.saving.store.refusal = StoreError("503")
        self.look(1)
        self.saving.store.refusal = None
        self.assertEqual(self.age_after(lambda: 40.0), 0.0)

    def test_age_after_hang(self):
        """Nor is it asked after a check that has hung."""
        held = self.saving.store.held = Deferred()
        self.saving.appointed = False
        self.look()
        self.saving.pass_seconds(40)
        self.saving.store.held = None
        held.callback(None)
        self.assertEqual(self.age_after(lambda: 40.0), 0.0)

    def test_age_hangs(self):
        """The time in which the store did not give the age is not watched either."""
        self.saving.appointed, held = False, Deferred()
        self.saving.store.age = lambda _name: held
        self.look()
        self.saving.pass_seconds(60)
        held.callback(None)
        self.assertLess(self.look(1).clusters[0].still_for, 10.0)

    def test_age_of_new_heartbeat(self):
        """A heartbeat does not inherit an age, and is asked about once it stands."""
        self.assertEqual(self.age_after(lambda: 40.0), 40.0)
        self.saving.appointed = True
        self.assertEqual(self.look(INTERVAL).clusters[0].age_when_seen, 0.0)
        self.assertEqual(self.age_after(lambda: 7.0), 2.0)

    def test_age_of_watched_heartbeat(self):
        """A heartbeat that was seen to arrive is not asked about, which may write."""
        self.look()
        asked = []
        self.saving.store.age = lambda name: succeed(asked.append(name))
        for _ in range(2 * int(INTERVAL)):
            answer = self.look(1)
        self.assertTrue(answer.clusters[0].moved)
        self.assertEqual(asked, [])

    def test_written_after(self):
        """A new heartbeat is younger than the last look, unless the store fails."""
        first = self.look()
        self.assertIsNone(first.clusters[0].written_after)
        self.assertEqual(self.look(INTERVAL).clusters[0].written_after, first.asked_at)
        self.saving.appointed = False
        self.assertEqual(self.look(100).clusters[0].written_after, first.asked_at)
        self.saving.store.refusal = StoreError("503")
        self.look(100)
        self.saving.store.refusal = None
        self.assertIsNone(self.look(100).clusters[0].written_after)

    def rivals_after(self, *heartbeats):
        """Whether E2D-H26 follows each of another's heartbeats: bytes, or an age."""
        own = SnapshotName.parse(self.newest).folder
        other = evolve(own, cluster_id=1)
        found = []
        for given in heartbeats:
            self.saving.pass_seconds(30)
            content = given
            if isinstance(given, int):
                beat = decode_heartbeat(self.content[heartbeat_path(own)], own, ())
                at = self.saving.wall_clock() - timedelta(seconds=given)
                beat = evolve(beat, folder=other, snapshot=None, written_at=at)
                content = encode_heartbeat(beat, None)
            self.content[heartbeat_path(other)] = content
            answer = self.look()
            old = evolve(answer.clusters[0], lineage=LINEAGE)
            seen = newer(None)
            clusters = (old, seen.store.clusters[1])
            store = evolve(seen.store, clusters=clusters, asked_at=answer.asked_at)
            seen = evolve(seen, store=store, child=evolve(seen.child, since=0))
            found.append(other_generation(Situation(seen, POLICY)) is not None)
        return found

    def test_overwritten_predecessor(self):
        """Neither damage to its heartbeat nor the repair is a sign of life."""
        self.assertEqual(self.rivals_after(600, b"x", b"y", 690), [False] * 4)

    def test_predecessor_copied_back(self):
        """Nor is an earlier heartbeat from a copy, or its last from old versions."""
        self.assertEqual(self.rivals_after(600, 900, 600), [False] * 3)

    def test_live_predecessor(self):
        """One new heartbeat shows it."""
        self.assertEqual(self.rivals_after(60, 0), [False, True])

    def test_live_with_slow_clock(self):
        """Two heartbeats that look old show it too."""
        self.assertEqual(self.rivals_after(900, 800, 700), [False, False, True])


class FirstSnapshotTests(SynchronousTestCase):
    """A cluster that dies after its first snapshot does not look like half a copy."""

    def test_heartbeat_first(self):
        """The heartbeat precedes it, even if the service of snapshots is quicker."""
        saving = Saving()
        saving.founded()
        for service in (saving.heartbeats, saving.service):
            saving.appointed = service is saving.service
            service.startService()
            self.addCleanup(service.stopService)
            saving.clock.advance(0)
        self.assertRegex(" ".join(saving.store.content), r"head\.json .*\.snap")


class ClaimTests(SynchronousTestCase):
    """`StoreClaims`."""

    def setUp(self):
        """An empty store."""
        self.store = MemorySnapshotStore()
        self.claims = StoreClaims(self.store, keys)

    def test_one_wins(self):
        """The first claim wins, also when it is repeated."""
        rival = RestoreClaim.of(evolve(PROPOSAL, proposal_id="0" * 32))
        made = (CLAIM, rival, CLAIM, FIRST, evolve(FIRST, proposal_id="0" * 32))
        won = [self.successResultOf(self.claims.claim(each)) for each in made]
        self.assertEqual(won, [True, False, True, True, False])

    def test_refused(self):
        """A failure is neither won nor lost."""
        self.store.refusal = StoreError("403")
        self.failureResultOf(self.claims.claim(CLAIM), JobFailed)

    def test_released(self):
        """Claims of format 1 are read."""
        restore = (RELEASED / "restore-claim-1.json").read_bytes()
        self.assertEqual(decode_restore_claim(CLAIM_NAME, restore, KEYS), CLAIM)
        first = (RELEASED / "founding-claim-1.json").read_bytes()
        backups = BackupStore(MemorySnapshotStore(content={FIRST.name: first}))
        self.assertEqual(
            self.successResultOf(backups.founding_claim(FIRST.name)), FIRST
        )

    def test_released_permit(self):
        """A permit leaves a store empty, and counts unless it was emptied."""
        permit = (RELEASED / "new-cluster-1.json").read_bytes()
        for content, counts in ((permit, True), (b"", False)):
            store = MemorySnapshotStore(content={"new-cluster.json": content})
            answer, _ = self.successResultOf(StoreSurvey(store, KEYS).run())
            self.assertIs(answer.state, StoreState.EMPTY)
            self.assertIs(answer.has_permit, counts)

    def test_edited(self):
        """
        An edited claim stops no member, and a damaged one still has its generation.
        """
        content = (RELEASED / "restore-claim-1.json").read_bytes()
        edited = decode_restore_claim(
            CLAIM_NAME, content.replace(b'"c1"', b'"c7"'), KEYS
        )
        self.assertFalse(edited.proposal.assumed)
        damaged = decode_restore_claim(CLAIM_NAME, content[:40], KEYS)
        self.assertEqual(damaged, evolve(CLAIM, proposal=None))
