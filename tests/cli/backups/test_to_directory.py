"""What ``e2d snapshot restore --to-dir`` asks of the restorer."""

from __future__ import annotations

import os
import re
from pathlib import Path
from types import SimpleNamespace

from click.testing import CliRunner

from e2d.cli.backups import to_directory
from e2d.cli.backups.swapping import EtcdSetup, SetupFinder
from e2d.cli.program import program
from e2d.model import ClusterID, EtcdVersion, MemberID, RestoredData
from e2d.support.files import database_in
from tests.cli.backups.stores import StoreCase
from tests.options import slow

AGENT = "kind: BackupAgent\nsnapshot: {file: 'file:///backups/'}\n"
MEMBERS = "a=http://192.0.2.1:2380,b=http://192.0.2.2:2380"


@slow
class ToDirectoryTests(StoreCase):
    """The backup is fetched, but no program of etcd is run on it."""

    def setUp(self) -> None:
        """Record each member that is restored."""
        super().setUp()
        self.built = []
        self.patch(SetupFinder, "find", lambda *_: EtcdSetup())
        self.patch(to_directory, "Restorer", self._restorer)
        tools = SimpleNamespace(check=self._check)
        self.patch(to_directory, "make_tools", lambda *_, **__: tools)

    async def _check(self, line: str) -> EtcdVersion:
        return EtcdVersion(*map(int, line.split(".")), 0)

    def _restorer(self, *, member, work, **_others):
        async def prepare(request, _progress) -> RestoredData:
            self.built.append(SimpleNamespace(member=member, request=request))
            os.renames(work.given_snapshot, database_in(work.path))
            return RestoredData(
                cluster_id=ClusterID(1),
                member_id=MemberID(1),
                revision=1,
                first_revision=2,
                revoked_leases=1,
                key_endings=frozenset(),
            )

        return SimpleNamespace(prepare=prepare)

    def restore(self, *options: str, member: str = "a", exit_code: int = 0) -> str:
        """Restore one of two members into a new directory, and return the output."""
        self.directory = Path(self.mktemp())
        words = ("snapshot", "restore", "-c", "-", "--to-dir", str(self.directory))
        words += ("--member", member, "--initial-cluster", MEMBERS, *options)
        done = CliRunner().invoke(program, words, AGENT, catch_exceptions=False)
        self.assertEqual(done.exit_code, exit_code, done.output)
        return done.output

    def test_member(self) -> None:
        """The data is for the chosen member, and above the old cluster's revisions."""
        self.restore(member="b")
        (built,) = self.built
        self.assertEqual(
            (built.member.name, built.member.peer_url, built.member.cluster),
            ("b", "http://192.0.2.2:2380", MEMBERS),
        )
        self.assertGreater(built.request.above_revision, 0)
        self.assertTrue(built.request.old_serves)
        self.assertEqual(os.listdir(self.directory), ["member"])

    def test_locks_end(self) -> None:
        """The output says that the leases of locks are revoked."""
        self.assertIn("are revoked: 1", self.restore())

    def test_v2_keys(self) -> None:
        """Only the steps for an etcd with the v2 API warn about its keys."""
        self.assertNotIn("v2 API", self.restore())
        setup = EtcdSetup(flags={"enable-v2": "true"})
        self.patch(SetupFinder, "find", lambda *_: setup)
        self.assertRegex(self.restore(), r"(?s)keys in its v2 API.*\bmv ")

    def test_second_member(self) -> None:
        """With the printed ``--attempt``, another member is restored alike."""
        attempt = re.search(r"--attempt (\S+)", self.restore())[1]
        self.restore("--attempt", attempt, member="b")
        first, second = (
            (each.member.token, each.member.first_index) for each in self.built
        )
        self.assertEqual(second, first)

    def test_marked_attempt(self) -> None:
        """The ``s`` that e2d 1.6 prints before the checksum is no part of the token."""
        attempt = re.search(r"--attempt (\S+)", self.restore())[1]
        self.restore("--attempt", "-s".join(attempt.rsplit("-", 1)), member="b")
        self.assertEqual([each.member.token for each in self.built], [attempt] * 2)

    def test_attempt_of_another_form(self) -> None:
        """It is refused in spite of its checksum, since the members could differ."""
        self.patch(to_directory.RestoreToDirectory, "_name_state", lambda _: "state")
        own = SimpleNamespace(cluster=MEMBERS)
        attempt = to_directory._with_checksum("0123abcd-7-7-", "state", own)
        self.restore("--attempt", attempt, exit_code=2)
        self.assertEqual(self.built, [])

    def test_other_attempt(self) -> None:
        """An attempt for another state is refused."""
        self.restore("--attempt", "0123456789-7-7-0123456789", exit_code=2)
        self.assertEqual(self.built, [])

    def test_dry_run(self) -> None:
        """Nothing is built."""
        self.restore("--dry-run")
        self.assertEqual((self.built, self.directory.exists()), ([], False))
