"""What `IEtcdClient` promises of keys, transactions and leases."""

from __future__ import annotations

from collections.abc import Awaitable

from e2d.interfaces import (
    Compare,
    Delete,
    EtcdRefused,
    IEtcdClient,
    Put,
)
from e2d.model import LeaseID, Revision
from simulation.contracts.driving import DrivenTests, driven

__all__ = ["EtcdKeysContract"]


class EtcdKeysContract(DrivenTests):
    """
    Mix into a test case. Its client is that of the only started member of a cluster.

    Other tests of the class may have used the store before, so each test keeps to keys
    with its own name as a prefix.
    """

    client: IEtcdClient
    """Set in ``setUp``, and closed by the test case."""

    async def settle(self, seconds: float) -> None:
        """Let so many seconds pass for etcd."""
        raise NotImplementedError

    # -- what the tests share -------------------------------------------------------

    @property
    def below(self) -> bytes:
        """The prefix of this test's keys."""
        return f"{self.id()}/".encode()

    async def refusal_of(self, asked: Awaitable[object]) -> tuple[str, str]:
        """Code and message of the error with which a call must be refused."""
        try:
            answer = await asked
        except EtcdRefused as refusal:
            return (refusal.code, refusal.message)
        raise self.failureException(f"not refused, but answered {answer!r}")

    # -- keys -----------------------------------------------------------------------

    @driven
    async def test_put_and_get(self) -> None:
        """A key has the revision that its put returned, and counts its versions."""
        key = self.below + b"key"
        self.assertIsNone(await self.client.get(key))
        first = await self.client.put(key, b"one", None)
        second = await self.client.put(key, b"", None)
        held = await self.client.get(key)
        assert held is not None
        self.assertEqual(second, first + 1)
        self.assertEqual((held.key, held.value, held.lease), (key, b"", None))
        self.assertEqual((held.create_revision, held.mod_revision), (first, second))
        self.assertEqual(held.version, 2)
        self.assertEqual(await self.client.get_serializable(key), held)

    @driven
    async def test_any_bytes(self) -> None:
        """Keys and values are bytes, not text."""
        key = self.below + bytes(range(256))
        await self.client.put(key, b"\x00\xff", None)
        held = await self.client.get(key)
        assert held is not None
        self.assertEqual((held.key, held.value), (key, b"\x00\xff"))

    @driven
    async def test_empty_key_refused(self) -> None:
        """An empty key is refused."""
        answer = await self.refusal_of(self.client.put(b"", b"value", None))
        words = "etcdserver: key is not provided"
        self.assertEqual(answer, ("INVALID_ARGUMENT", words))
        self.assertEqual(await self.refusal_of(self.client.get(b"")), answer)

    @driven
    async def test_too_large_refused(self) -> None:
        """A value above 1.5 MiB is refused, by the client or by etcd."""
        value = bytes(1_600_000)
        code, _ = await self.refusal_of(self.client.put(self.below, value, None))
        self.assertEqual(code, "INVALID_ARGUMENT")

    @driven
    async def test_delete(self) -> None:
        """
        A delete returns how many keys there were. A key that is made again has version
        1.
        """
        key = self.below + b"key"
        self.assertEqual(await self.client.delete(key, None), 0)
        await self.client.put(key, b"old", None)
        self.assertEqual(await self.client.delete(key, None), 1)
        self.assertIsNone(await self.client.get(key))
        revision = await self.client.put(key, b"new", None)
        held = await self.client.get(key)
        assert held is not None
        self.assertEqual((held.create_revision, held.version), (revision, 1))

    @driven
    async def test_delete_range(self) -> None:
        """The end of a range is not part of it."""
        for name in (b"a", b"b", b"c"):
            await self.client.put(self.below + name, b"", None)
        deleted = await self.client.delete(self.below + b"a", self.below + b"c")
        self.assertEqual(deleted, 2)
        self.assertIsNotNone(await self.client.get(self.below + b"c"))

    @driven
    async def test_pages(self) -> None:
        """
        Pages at one revision contain each key once and in order, whatever changes
        meanwhile.
        """
        below, end = self.below, self.below + b"\xff"
        for name in (b"d", b"b", b"a", b"c"):
            await self.client.put(below + name, b"1", None)
        first = await self.client.page(below, end, 3, None)
        await self.client.delete(below + b"d", None)
        self.assertEqual(first.next_key, below + b"c\x00")
        assert first.next_key is not None
        second = await self.client.page(first.next_key, end, 3, first.revision)
        keys = [item.key for item in (*first.items, *second.items)]
        self.assertEqual(keys, [below + name for name in (b"a", b"b", b"c", b"d")])
        self.assertEqual(second.revision, first.revision)
        self.assertIsNone(second.next_key)
        now = await self.client.page(below, end, 3, None)
        self.assertEqual([item.key for item in now.items], keys[:3])
        self.assertIsNone(now.next_key)

    @driven
    async def test_page_counts_whole_range(self) -> None:
        """A page says how many keys its range has, whatever the limit."""
        for name in (b"a", b"b", b"c", b"d"):
            await self.client.put(self.below + name, b"1", None)
        page = await self.client.page_serializable(self.below, self.below + b"d", 1)
        self.assertEqual((len(page.items), page.count), (1, 3))

    @driven
    async def test_page_of_future_refused(self) -> None:
        """A future revision can't be read."""
        code, message = await self.refusal_of(
            self.client.page(b"a", b"b", 1, Revision(1 << 40))
        )
        words = "etcdserver: mvcc: required revision is a future revision"
        self.assertEqual((code, message), ("OUT_OF_RANGE", words))

    # -- transactions ---------------------------------------------------------------

    @driven
    async def test_transaction(self) -> None:
        """A transaction applies one branch at one revision, and not the other."""
        one, two = self.below + b"1", self.below + b"2"
        await self.client.put(two, b"old", None)
        absent = Compare.holds(one, None)
        done = await self.client.transact(
            [absent], [Put(one, b"new"), Delete(two)], [Put(two, b"no")]
        )
        held = await self.client.get(one)
        assert held is not None
        self.assertTrue(done.succeeded)
        self.assertEqual(held.mod_revision, done.revision)
        self.assertIsNone(await self.client.get(two))
        again = await self.client.transact([absent], [], [Put(two, b"otherwise")])
        self.assertFalse(again.succeeded)
        self.assertEqual(again.revision, done.revision + 1)

    @driven
    async def test_transaction_without_effect(self) -> None:
        """A transaction without changes makes no revision."""
        before = await self.client.put(self.below, b"", None)
        done = await self.client.transact([], [Delete(self.below + b"none")], [])
        self.assertEqual((done.succeeded, done.revision), (True, before))

    @driven
    async def test_compare_values(self) -> None:
        """Values compare as bytes. A comparison with an absent key's value is false."""
        key, absent = self.below + b"key", self.below + b"absent"
        await self.client.put(key, b"m", None)
        cases = {
            (key, b"m"): True,
            (key, b"n"): False,
            (absent, b""): False,
        }
        found = {}
        for asked, operand in cases:
            compare = Compare.holds(asked, operand)
            done = await self.client.transact([compare], [], [])
            found[(asked, operand)] = done.succeeded
        self.assertEqual(found, cases)

    @driven
    async def test_same_key_twice_refused(self) -> None:
        """A transaction can't put and delete the same key."""
        key = self.below + b"key"
        prefix = Delete(self.below, self.below + b"\xff")
        answer = await self.refusal_of(
            self.client.transact([], [prefix, Put(key, b"")], [])
        )
        words = "etcdserver: duplicate key given in txn request"
        self.assertEqual(answer, ("INVALID_ARGUMENT", words))

    @driven
    async def test_clear_around_a_key(self) -> None:
        """A transaction can delete the ranges on both sides of a key that it puts."""
        names = (b"a", b"marker", b"z")
        for name in names:
            await self.client.put(self.below + name, b"old", None)
        marker = self.below + b"marker"
        done = await self.client.transact(
            [],
            [
                Delete(self.below, marker),
                Delete(marker + b"\0", self.below + b"\xff"),
                Put(marker, b"new"),
            ],
            [],
        )
        page = await self.client.page(self.below, self.below + b"\xff", 10, None)
        held = [(item.key, item.value, item.mod_revision) for item in page.items]
        self.assertEqual(held, [(marker, b"new", done.revision)])

    @driven
    async def test_too_many_operations_refused(self) -> None:
        """A transaction may have 128 operations, but not 129."""
        puts = [Put(self.below + b"%d" % number, b"") for number in range(129)]
        await self.client.transact([], puts[:128], [])
        code, _ = await self.refusal_of(self.client.transact([], puts, []))
        self.assertEqual(code, "INVALID_ARGUMENT")

    # -- leases ---------------------------------------------------------------------

    @driven
    async def test_lease(self) -> None:
        """A key is deleted with its lease."""
        lease = await self.client.grant_lease(60)
        await self.client.put(self.below, b"", lease)
        held = await self.client.get(self.below)
        assert held is not None
        self.assertEqual(held.lease, lease)
        self.assertEqual(await self.client.keep_lease(lease), 60)
        self.assertIn(lease, await self.client.leases())
        self.assertEqual(await self.client.lease_keys(lease), [self.below])
        await self.client.revoke_lease(lease)
        self.assertEqual(await self.client.lease_keys(lease), [])
        self.assertIsNone(await self.client.get(self.below))
        missing = ("NOT_FOUND", "etcdserver: requested lease not found")
        for asked in (self.client.keep_lease(lease), self.client.revoke_lease(lease)):
            self.assertEqual(await self.refusal_of(asked), missing)
        put = self.client.put(self.below, b"", LeaseID(lease))
        self.assertEqual(await self.refusal_of(put), missing)

    @driven
    async def test_lease_expires(self) -> None:
        """The keys of a lease are deleted when it expires."""
        lease = await self.client.grant_lease(2)
        await self.client.put(self.below, b"", lease)
        self.assertIsNotNone(await self.client.get(self.below))
        for _ in range(20):  # etcd looks for expired leases twice a second
            await self.settle(0.5)
            if await self.client.get(self.below) is None:
                return
        raise self.failureException("the key is still there after 10 s")
