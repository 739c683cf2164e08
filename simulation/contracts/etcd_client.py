"""What every `IEtcdClient` does; its keys are in `simulation.contracts.etcd_keys`."""

from __future__ import annotations

import hashlib

from zope.interface.verify import verifyObject

from e2d.interfaces import (
    EtcdError,
    EtcdRefused,
    EtcdUnavailable,
    IByteSource,
    IEtcdClient,
)
from e2d.model import EtcdRole, MemberID
from simulation.contracts.driving import driven
from simulation.contracts.etcd_keys import EtcdKeysContract

__all__ = ["EtcdClientContract"]


class EtcdClientContract(EtcdKeysContract):
    """Mix into a test case as `EtcdKeysContract`, which it includes."""

    # -- the interface --------------------------------------------------------------

    def test_provides_interface(self) -> None:
        """It provides `IEtcdClient`."""
        self.assertTrue(verifyObject(IEtcdClient, self.client))

    @driven
    async def test_status(self) -> None:
        """A single member leads, votes, and has applied its whole log."""
        status = await self.client.status()
        self.assertEqual(status.leader, status.member_id)
        self.assertIs(status.role, EtcdRole.VOTER)
        self.assertGreaterEqual(status.revision, 1)
        self.assertRegex(status.version, r"^3\.\d+\.\d+$")
        self.assertIsNotNone(status.raft_applied_index)
        self.assertGreater(status.db_size_bytes, 0)
        self.assertEqual(status.errors, ())

    @driven
    async def test_auth_revision(self) -> None:
        """There is an auth revision even without users."""
        self.assertIsNotNone(await self.client.auth_revision())

    @driven
    async def test_members(self) -> None:
        """Both member lists contain the member that the status names."""
        status = await self.client.status()
        (member,) = await self.client.members()
        self.assertEqual(member.member_id, status.member_id)
        self.assertTrue(member.started)
        self.assertEqual(len(member.peer_urls), 1)
        self.assertEqual(tuple(await self.client.members_serializable()), (member,))

    @driven
    async def test_get_many(self) -> None:
        """Each key gets its own answer, also at an earlier revision."""
        keys = [self.below + name for name in (b"b", b"missing", b"a")]
        earlier = await self.client.put(keys[0], b"old", None)
        old = await self.client.get(keys[0])
        for key in keys[::2]:
            await self.client.put(key, key, None)
        present = [await self.client.get(key) for key in keys]
        self.assertEqual(await self.client.get_many(keys, None), present)
        self.assertEqual(await self.client.get_many(keys, earlier), [old, None, None])

    # -- maintenance ----------------------------------------------------------------

    @driven
    async def test_compact(self) -> None:
        """Older revisions can't be read after a compaction; the compacted one can."""
        key = self.below
        old = await self.client.put(key, b"old", None)
        new = await self.client.put(key, b"new", None)
        await self.client.compact(new)
        gone = (
            "OUT_OF_RANGE",
            "etcdserver: mvcc: required revision has been compacted",
        )
        page = self.client.page(key, key + b"\xff", 1, old)
        self.assertEqual(await self.refusal_of(page), gone)
        self.assertEqual(await self.refusal_of(self.client.compact(new)), gone)
        (item,) = (await self.client.page(key, key + b"\xff", 1, new)).items
        self.assertEqual(item.value, b"new")
        _, compacted = await self.client.hash_kv(None)
        self.assertEqual(compacted, new)

    @driven
    async def test_hash(self) -> None:
        """
        The hash at a revision stays the same; the hash of the newest one changes with
        the keys.
        """
        revision = await self.client.put(self.below, b"1", None)
        before = await self.client.hash_kv(revision)
        self.assertEqual(await self.client.hash_kv(None), before)
        await self.client.put(self.below, b"2", None)
        self.assertEqual(await self.client.hash_kv(revision), before)
        self.assertNotEqual(await self.client.hash_kv(None), before)

    @driven
    async def test_snapshot(self) -> None:
        """A snapshot consists of whole sectors and their SHA-256."""
        await self.client.put(self.below, b"x" * 100_000, None)
        source = await self.client.snapshot()
        self.assertTrue(verifyObject(IByteSource, source))
        pieces = []
        while piece := await source.read():
            self.assertLessEqual(len(piece), 1 << 20)
            pieces.append(piece)
        self.assertEqual(await source.read(), b"")
        whole = b"".join(pieces)
        self.assertEqual(len(whole) % 512, 32)
        self.assertEqual(hashlib.sha256(whole[:-32]).digest(), whole[-32:])

    @driven
    async def test_snapshot_given_up(self) -> None:
        """A snapshot need not be read to its end."""
        source = await self.client.snapshot()
        await source.read()
        await source.close()
        await source.close()

    @driven
    async def test_alarm(self) -> None:
        """An alarm that is raised twice is listed once, until it is cleared."""
        member_id = (await self.client.status()).member_id
        await self.client.raise_alarm(member_id, "NOSPACE")
        await self.client.raise_alarm(member_id, "NOSPACE")
        raised = await self.client.alarms()
        await self.client.disarm(member_id, "NOSPACE")
        self.assertEqual(dict(raised), {member_id: ["NOSPACE"]})
        self.assertEqual(dict(await self.client.alarms()), {})

    @driven
    async def test_upkeep(self) -> None:
        """
        Without alarms, clearing one changes nothing; neither does a defragmentation.
        """
        status = await self.client.status()
        self.assertEqual(dict(await self.client.alarms()), {})
        await self.client.disarm(status.member_id, "NOSPACE")
        await self.client.disarm(status.member_id, "CORRUPT")
        await self.client.defragment()
        self.assertEqual((await self.client.status()).revision, status.revision)

    # -- membership -----------------------------------------------------------------

    @driven
    async def test_learner_comes_and_goes(self) -> None:
        """
        A learner that never started has no name in the list, and can't be promoted.
        """
        url = "http://127.0.0.1:1"
        learner = await self.client.add_learner([url])
        try:
            self.assertIs(learner.role, EtcdRole.LEARNER)
            self.assertEqual((learner.name, learner.started), ("", False))
            self.assertIn(learner, await self.client.members())
            promoting = await self.refusal_of(self.client.promote(learner.member_id))
            second = self.client.add_learner(["http://127.0.0.1:2"])
            self.assertEqual(
                [promoting, await self.refusal_of(second)],
                [
                    (
                        "FAILED_PRECONDITION",
                        "etcdserver: can only promote a learner member"
                        " which is in sync with leader",
                    ),
                    (
                        "FAILED_PRECONDITION",
                        "etcdserver: too many learner members in cluster",
                    ),
                ],
            )
        finally:
            await self.client.remove(learner.member_id)
        self.assertNotIn(learner, await self.client.members())

    @driven
    async def test_removed_never_comes_back(self) -> None:
        """A URL that returns within a second gets the removed id, and is refused."""
        url = ["http://127.0.0.1:3"]
        for _ in range(10):
            learner = await self.client.add_learner(url)
            await self.client.remove(learner.member_id)
            try:
                again = await self.client.add_learner(url)
            except EtcdRefused as refusal:
                self.assertEqual(refusal.code, "NOT_FOUND")
                self.assertEqual(refusal.message, "etcdserver: member not found")
                return
            # The clock's second has changed in between.
            await self.client.remove(again.member_id)
            await self.settle(1.1)
        raise self.failureException("an id came back, or ten seconds changed")

    @driven
    async def test_bad_changes_refused(self) -> None:
        """Unknown members, bad URLs, and the removal of the last voter are refused."""
        (member,) = await self.client.members()
        unknown = MemberID(0x1234)
        missing = ("NOT_FOUND", "etcdserver: member not found")
        self.assertEqual(await self.refusal_of(self.client.promote(unknown)), missing)
        self.assertEqual(await self.refusal_of(self.client.remove(unknown)), missing)
        update = self.client.update_peer_urls(unknown, ["http://127.0.0.1:4"])
        self.assertEqual(await self.refusal_of(update), missing)
        taken = self.client.add_learner(member.peer_urls)
        code, message = await self.refusal_of(taken)
        self.assertEqual(code, "FAILED_PRECONDITION")
        self.assertEqual(message, "etcdserver: Peer URLs already exists")
        bad = await self.refusal_of(self.client.add_learner(["nonsense"]))
        words = "etcdserver: given member URLs are invalid"
        self.assertEqual(bad, ("INVALID_ARGUMENT", words))
        last = await self.refusal_of(self.client.remove(member.member_id))
        words = "re-configuration failed due to not enough started members"
        self.assertEqual(last, ("UNKNOWN", f"etcdserver: {words}"))
        code, _ = await self.refusal_of(self.client.promote(member.member_id))
        self.assertEqual(code, "FAILED_PRECONDITION")

    @driven
    async def test_move_leader(self) -> None:
        """
        A transfer to the leader itself does nothing; one to an unknown member is
        refused.
        """
        (member,) = await self.client.members()
        await self.client.move_leader(member.member_id)
        answer = await self.refusal_of(self.client.move_leader(MemberID(0x1234)))
        words = "etcdserver: bad leader transferee"
        self.assertEqual(answer, ("FAILED_PRECONDITION", words))

    # -- the end --------------------------------------------------------------------

    @driven
    async def test_closed(self) -> None:
        """A closed client refuses calls, ends its streams, and can be closed again."""
        stream = await self.client.snapshot()
        await self.client.close()
        await self.client.close()
        with self.assertRaises(EtcdUnavailable):
            await stream.read()
        with self.assertRaises(EtcdError):
            await self.client.status()
