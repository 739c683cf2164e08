"""Tests of `e2d.snapshots.writing.unlogged`: looks that fail, and at a busy etcd."""

from twisted.internet.defer import succeed
from twisted.logger import LogLevel, capturedLogs, formatEvent

from e2d.interfaces import EtcdDenied, EtcdUnavailable, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from simulation.backups.stores import keys_of
from tests.snapshots.saved import SavedEtcd
from tests.snapshots.writing.cases import SavingCase


class FailureTests(SavingCase):
    """The cluster has a snapshot."""

    def setUp(self) -> None:
        """Take it."""
        super().setUp()
        self.start()
        self.saving.pass_seconds(3)

    def test_etcd_fails(self) -> None:
        """The status doubts the users only if that lasts longer than an election."""

        async def fail(_client):
            raise EtcdUnavailable("n1", "no leader")

        failing = self.patch(SavedEtcd, "status", fail)
        self.saving.pass_seconds(4)
        self.assertFalse(self.service.report().users_unknown)
        self.saving.pass_seconds(10)
        self.assertTrue(self.service.report().users_unknown)
        failing.restore()
        self.saving.pass_seconds(3)
        self.assertFalse(self.service.report().users_unknown)

    def test_denied(self) -> None:
        """``e2d snapshot save`` says what to do if etcd wants a login."""

        async def deny(_client):
            raise EtcdDenied("INVALID_ARGUMENT", "user name is empty")

        self.patch(SavedEtcd, "status", deny)
        failure = self.failureResultOf(self.service.save_changes())
        self.assertRegex(str(failure.value), "is empty.*etcd.auth.*root.*E2D-W11")

    def test_log_is_unreadable(self) -> None:
        """The check of its keys is repeated ever more rarely, with one warning."""
        attempts = []

        async def fail(*arguments):
            attempts.append(arguments)
            raise StoreError("denied")

        self.patch(BackupStore, "log", fail)
        changes = self.service._taker.unlogged
        self.saving.keys = keys_of(["secret"])
        with capturedLogs() as events:
            self.saving.pass_seconds(100)
        self.assertIn(len(attempts), range(4, 8))
        self.assertEqual("".join(map(formatEvent, events)).count("denied"), 1)
        self.assertTrue(self.successResultOf(changes.look()))


class UnchangedKeysTests(SavingCase):
    """A new cluster has keys from its start."""

    def test_no_warning(self) -> None:
        """A log that cannot be read is no reason to speak of new keys."""
        attempts = []

        async def fail(*arguments):
            attempts.append(arguments)
            raise StoreError("denied")

        self.patch(BackupStore, "log", fail)
        self.saving.keys = keys_of(["secret"])
        self.start()
        self.saving.pass_seconds(20)
        self.assertTrue(attempts)
        self.assertEqual(self.said(LogLevel.warn), [])


class BusyTests(SavingCase):
    """Clients write between any two looks."""

    def setUp(self) -> None:
        """Take a snapshot, and count the whole looks from then on."""
        super().setUp()
        self.start()
        self.saving.pass_seconds(3)
        self.changes = self.saving.taker.unlogged
        self.look()
        self.whole_looks = []
        observe = self.changes._observe
        self.changes._observe = lambda: self.whole_looks.append(None) or observe()

    def look(self) -> None:
        """After a write."""
        self.saving.put()
        self.successResultOf(self.changes.look())

    def test_few_calls(self) -> None:
        """The whole state is read only once in ten seconds."""
        for _ in range(30):
            self.saving.put()
            self.saving.pass_seconds(1)
        self.assertIn(len(self.whole_looks), (2, 3))

    def test_users(self) -> None:
        """The very next look notices a change of users."""
        self.look()
        self.assertEqual((self.whole_looks, self.changes.reason), ([], None))
        self.saving.etcd.users += 1
        self.look()
        self.assertTrue(self.changes.reason)

    def test_authentication(self) -> None:
        """So it does if authentication is switched on, which has no revision."""
        self.saving.etcd.users += 1
        self.saving.pass_seconds(5)
        self.look()
        self.assertFalse(self.changes.reason)
        self.patch(SavedEtcd, "auth_enabled", lambda _client: succeed(True))
        self.look()
        self.assertTrue(self.changes.reason)

    def test_users_unknown(self) -> None:
        """So it does if etcd no longer tells."""
        self.patch(SavedEtcd, "auth_revision", lambda _client: succeed(None))
        self.look()
        self.assertTrue(self.changes.users_unknown)
