"""What the preview of a restore says about authentication."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.database import AuthState
from e2d.cli.backups.users import _check_file, _describe_auth
from e2d.cli.terminal import Failed
from e2d.support.editing import edit_database
from tests.archive.samples import DATABASE
from tests.config.loading import loaded

TLS = "caCert: /ca.crt\ngossip: {insecure: true}\n"


def described(text: str) -> str:
    """The line for a backup without authentication, while etcd is down."""
    return _describe_auth(loaded(text), None, AuthState.of_bucket({}))


class AuthenticationTests(SynchronousTestCase):
    """It says who can read and write."""

    def test_certificates(self) -> None:
        """Clients still need one, and only e2d's own login is a sign of a change."""
        self.assertRegex(described(TLS), "^Authentication .* with a client certificate")
        login = "etcd: {auth: {user: root, passwordFile: /secret}}"
        self.assertRegex(described(TLS + login), "^WARNING.* with a client certificate")

    def test_plaintext(self) -> None:
        """Nothing keeps anybody out."""
        self.assertRegex(described("kind: Configuration"), "^WARNING.*anybody can read")


class OpeningTests(SynchronousTestCase):
    """A file of chosen keys has no users, and a script restores it."""

    CHOSEN = AuthState.of_bucket({})
    LOGIN = "etcd: {auth: {rootPasswordFile: /secret}}\n"

    def database(self, path: Path, auth: dict[bytes, bytes]) -> str:
        """Write a database with this bucket ``auth``."""
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(DATABASE)
        with edit_database(str(path)) as file:
            file.replace(b"auth").add(auth.items())
        return str(path)

    def is_refused(
        self, text: str, auth: AuthState | None, enabled: bytes | None = None
    ) -> bool:
        """Restore on a node whose data has this ``authEnabled``, if it has data."""
        root = Path(self.mktemp()).absolute()
        if enabled is not None:
            self.database(root / "member/snap/db", {b"authEnabled": enabled})
        file = self.database(root / "chosen.db", {})
        try:
            self.lines = _check_file(loaded(f"{text}dataDir: {root}"), auth, file)
        except Failed:
            return True
        return False

    def test_refused(self) -> None:
        """Also if the preview could not unpack the file, and on a node without data."""
        self.assertTrue(self.is_refused("", self.CHOSEN, b"\x01"))
        self.assertTrue(self.is_refused("", None, b"\x01"))
        self.assertTrue(self.is_refused(self.LOGIN, self.CHOSEN))

    def test_accepted(self) -> None:
        """Authentication is off, or e2d enables it, or the file is a whole backup."""
        enabling = self.LOGIN.replace("}}", ", enable: true}}")
        self.assertFalse(self.is_refused("", self.CHOSEN))
        self.assertFalse(self.is_refused(self.LOGIN, self.CHOSEN, b"\x00"))
        self.assertFalse(self.is_refused(enabling, self.CHOSEN, b"\x01"))
        self.assertFalse(self.is_refused("", AuthState(1, enabled=False), b"\x01"))

    def test_warned(self) -> None:
        """The preview tells such a file from a whole backup."""
        self.is_refused("", self.CHOSEN)
        self.assertIn("not a whole backup", *self.lines)
        self.is_refused("", AuthState(1, enabled=False))
        self.assertEqual(self.lines, [])
