"""Tests of `e2d.etcd.certs.gateway_user`."""

from datetime import UTC, datetime
from pathlib import Path

from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.certs.gateway_user import INTERVAL_SECONDS, RETRY_SECONDS, GatewayUser
from e2d.interfaces import EtcdUnavailable
from e2d.model import Serving
from e2d.model.codes import is_setting
from e2d.pki.issuing import SERVER_AUTH
from simulation.certificates import TestAuthority


class GatewayUserTests(SynchronousTestCase):
    """A server certificate with the name ``db1``."""

    def setUp(self) -> None:
        """No etcd serves yet."""
        pki = Path(self.mktemp())
        pki.mkdir()
        self.authority = TestAuthority.make(pki, datetime(2030, 1, 1, tzinfo=UTC))
        self.authority.issue("db1")
        self.clock = Clock()
        self.enabled: bool | None = True
        self.user = GatewayUser(
            clock=self.clock,
            cert=str(pki / "db1.crt"),
            ca=str(self.authority.ca),
            run_in_pool=maybeDeferred,
            auth_enabled=self.auth_enabled,
        )
        self.user.startService()
        self.addCleanup(self.user.stopService)
        self.clock.advance(0)

    async def auth_enabled(self) -> bool:
        """Etcd's answer."""
        if self.enabled is None:
            raise EtcdUnavailable("n1", "timeout")
        return self.enabled

    def after(self, seconds, pid=7, *, has_gateway=True):
        """The warnings after an etcd has served for a time."""
        self.user.observe(Serving(pid=pid, since=0.0), has_gateway=has_gateway)
        self.clock.advance(seconds)
        return list(self.user.warnings())

    def test_warns(self) -> None:
        """The warning names the user, is no failure, and can be acknowledged."""
        (warning,) = self.after(0)
        self.assertIn("'db1'", warning.text)
        self.assertTrue(is_setting(warning.code.value))
        self.assertTrue(warning.is_choice)

    def test_no_gateway(self) -> None:
        """Without the gateway the name does no harm."""
        self.assertEqual(self.after(INTERVAL_SECONDS, has_gateway=False), [])

    def test_enabled_later(self) -> None:
        """The warning comes only with authentication."""
        self.enabled = False
        self.assertEqual(self.after(0), [])
        self.enabled = True
        self.assertTrue(self.after(INTERVAL_SECONDS))

    def test_no_answer(self) -> None:
        """Etcd is soon asked again."""
        self.enabled = None
        self.after(0)
        self.enabled = True
        self.assertTrue(self.after(RETRY_SECONDS))

    def test_replaced(self) -> None:
        """A harmless file ends the warning only once etcd has restarted."""
        self.after(0)
        self.authority.issue("db1", usages=[SERVER_AUTH])
        self.assertTrue(self.after(INTERVAL_SECONDS))
        self.assertEqual(self.after(0, pid=8), [])
