"""Tests of `e2d.etcd.role_check`."""

from types import SimpleNamespace

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.situation import Situation
from e2d.etcd.role_check import INTERVAL_SECONDS, MAX_ROLES, RoleCheck
from e2d.interfaces import EtcdUnavailable
from e2d.model.codes import is_setting
from e2d.rpc import methods
from tests.cluster.builders import THREE, cluster

READ, WRITE, READWRITE = range(3)


class RoleCheckTests(SynchronousTestCase):
    """The test case stands in for the loop, and for an etcd with authentication."""

    def setUp(self) -> None:
        """Only ``root`` exists."""
        self.roles = {"root": [(READWRITE, b"", b"\0")]}
        self.revision: int | None = 5
        self.enabled = True
        self.answers = True
        self.calls = 0
        self.seen = cluster(3)
        self.clock = Clock()
        self.check = RoleCheck(clock=self.clock, loop=self, client=self)
        self.check.startService()
        self.addCleanup(self.check.stopService)

    def last_situation(self) -> Situation:
        """A cluster with quorum."""
        return Situation(self.seen, THREE)

    async def auth_revision(self) -> int | None:
        """The revision of users and roles."""
        return self.revision

    async def auth_enabled(self) -> bool:
        """Whether authentication is on."""
        return self.enabled

    async def call(self, method, fields):
        """List the roles, or the permissions of one."""
        self.calls += 1
        if not self.answers:
            raise EtcdUnavailable("n1", "timeout")
        if method == methods.ROLE_LIST:
            return SimpleNamespace(roles=list(self.roles))
        return SimpleNamespace(
            perm=[
                SimpleNamespace(permType=kind, key=key, range_end=end)
                for kind, key, end in self.roles[fields["role"]]
            ]
        )

    def after(self, seconds: float) -> str:
        """The warnings after some time."""
        self.clock.advance(seconds)
        return " ".join(warning.text for warning in self.check.warnings())

    def test_names_writers(self) -> None:
        """Each kind of range counts if it has a key of e2d's. That is no failure."""
        self.roles |= {
            "all": [(READWRITE, b"\0", b"\0")],
            "key": [(READ, b"a", b""), (WRITE, b"/.e2d/size", b"")],
            "slash": [(READWRITE, b"/", b"0")],
        }
        self.assertIn("roles 'all', 'key', 'slash' may write", self.after(0))
        (warning,) = self.check.warnings()
        self.assertTrue(is_setting(warning.code.value))
        self.assertTrue(warning.is_choice)

    def test_harmless_roles(self) -> None:
        """Reading is harmless, and so are the ranges just beside e2d's."""
        self.roles |= {
            "reader": [(READ, b"\0", b"\0")],
            "below": [(WRITE, b"/", b"/.e2d/"), (WRITE, b"/", b"")],
            "above": [(WRITE, b"/.e2d0", b"\0")],
        }
        self.assertEqual(self.after(0), "")

    def test_only_changes_are_read(self) -> None:
        """The same revision costs no request, and a correction ends the warning."""
        self.roles["app"] = [(WRITE, b"/", b"0")]
        self.assertEqual(self.after(0), self.after(INTERVAL_SECONDS))
        self.assertEqual(self.calls, 2)
        self.roles["app"], self.revision = [], 6
        self.assertEqual(self.after(INTERVAL_SECONDS), "")

    def test_enabled_later(self) -> None:
        """Roles are read once authentication is on, which leaves the revision."""
        self.roles["app"], self.enabled = [(WRITE, b"/", b"0")], False
        self.assertEqual((self.after(0), self.calls), ("", 0))
        self.enabled = True
        self.assertIn("'app'", self.after(INTERVAL_SECONDS))

    def test_revision_not_known(self) -> None:
        """Without a revision, the roles are read at each interval."""
        self.revision = None
        self.after(0)
        self.roles["app"] = [(WRITE, b"/", b"0")]
        self.assertIn("'app'", self.after(INTERVAL_SECONDS))

    def test_no_answer(self) -> None:
        """The second failure in a row is reported, until a check succeeds."""
        self.answers = False
        self.assertEqual(self.after(0), "")
        self.assertIn("cannot check", self.after(INTERVAL_SECONDS))
        self.answers = True
        self.assertEqual(self.after(INTERVAL_SECONDS), "")

    def test_too_many(self) -> None:
        """The requests are limited, and the warning says so."""
        self.roles |= {f"app{number}": [] for number in range(MAX_ROLES + 7)}
        self.assertIn("only 500 of 507", self.after(0))
        self.assertEqual(self.calls, 1 + MAX_ROLES)

    def test_odd_name(self) -> None:
        """A role's name is cut, and is shown neither as a command nor raw."""
        self.roles["`rm x`\x1b" + "y" * 999] = [(WRITE, b"/", b"0")]
        self.assertRegex(self.after(0), r"role '\?rm x\?\\x1by{57}' may")
