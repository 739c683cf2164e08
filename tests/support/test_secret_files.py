"""Tests of `e2d.support.secret_files`."""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import HostFacts, load
from e2d.support.secret_files import misread_file_warnings, secret_file_warnings
from tests.archive.private_keys import CURVE

PASSPHRASE = "snapshot: {passphraseFile: FILE}"


class WarningTests(SynchronousTestCase):
    """A file in a directory that all users can enter."""

    def setUp(self) -> None:
        """All can read the file."""
        directory = TemporaryDirectory(dir="/tmp")
        self.addCleanup(directory.cleanup)
        self.file = Path(directory.name, "secret")
        self.file.write_text("hunter2\n")
        self.file.chmod(0o644)
        self.file.parent.chmod(0o711)

    def loaded(self, text, source="test"):
        """A configuration that names the file."""
        text = text.replace("FILE", str(self.file))
        return load(text, source=source, host=HostFacts(host_ip="10.0.0.9"))

    def test_every_key(self) -> None:
        """The line names the file, and not its secret."""
        for text in (
            PASSPHRASE,
            "snapshot: {signingKeyFile: FILE}",
            "snapshot: {keyFiles: FILE}",
            "gossip: {keysFile: FILE}",
            "etcd: {auth: {user: root, passwordFile: FILE}}",
            "hooks: [{urlFile: FILE}]",
        ):
            (line,) = secret_file_warnings(self.loaded(text))
            self.assertIn(f"chmod o-rwx {self.file}", line)
            self.assertNotIn("hunter2", line)

    def test_inline(self) -> None:
        """The configuration counts only if it holds a secret."""
        for text, count in (
            ("dataDir: x", 0),
            ("snapshot: {signingKey: x}", 1),
            ("etcd: {auth: {user: root, password: x}}", 1),
            ("hooks: [{url: 'https://example.org/x'}]", 1),
        ):
            loaded = self.loaded(text, str(self.file))
            self.assertEqual(len(secret_file_warnings(loaded)), count)

    def test_closed(self) -> None:
        """The file's mode or its directory's is enough."""
        for file, directory in ((0o640, 0o755), (0o644, 0o750)):
            self.file.chmod(file)
            self.file.parent.chmod(directory)
            self.assertEqual(secret_file_warnings(self.loaded(PASSPHRASE)), ())

    def test_link(self) -> None:
        """A closed directory does not guard the target of a link in it."""
        link = self.file.parent / "closed/link"
        link.parent.mkdir(0o700)
        link.symlink_to(self.file)
        self.file = link
        self.assertEqual(len(secret_file_warnings(self.loaded(PASSPHRASE))), 1)

    def test_public_key(self) -> None:
        """Only the private key is a secret."""
        for content, count in ((CURVE[0], 1), (CURVE[1], 0)):
            self.file.write_bytes(content)
            loaded = self.loaded("snapshot: {keyFiles: FILE}")
            self.assertEqual(len(secret_file_warnings(loaded)), count)

    def test_pipe(self) -> None:
        """It is not waited for."""
        self.file.unlink()
        os.mkfifo(self.file)
        loaded = self.loaded("snapshot: {keyFiles: FILE, passphraseFile: FILE}")
        self.assertEqual(secret_file_warnings(loaded), ())
        self.assertEqual(misread_file_warnings(loaded.configuration), ())

    def test_misread_signing_key(self) -> None:
        """A rekey is enough, unless the key that stays trusted is weak."""
        configuration = self.loaded("snapshot: {signingKeyFile: FILE}").configuration
        for content, words in (
            ("green".encode("utf-8-sig"), "1.6.*rekey.*then save"),
            (b"gr\xfcn", "new secret.*rekey.*--unsigned"),
        ):
            self.file.write_bytes(content)
            (line,) = misread_file_warnings(configuration)
            self.assertRegex(line, words)

    def test_utf_32(self) -> None:
        """Without a mark, such a passphrase was read differently by 1.6."""
        configuration = self.loaded(PASSPHRASE).configuration
        for encoding in ("utf-32-le", "utf-32-be"):
            self.file.write_text("green\n", encoding)
            (line,) = misread_file_warnings(configuration)
            self.assertIn("UTF-32", line)

    def test_misread(self) -> None:
        """Owners of such files are told to rekey."""
        configuration = self.loaded(PASSPHRASE).configuration
        self.assertEqual(misread_file_warnings(configuration), ())
        for content, word in (
            ("grün\r\n".encode("utf-8-sig"), "mark"),
            ("green\r\n".encode("utf-16"), "mark"),
            ("grün\r\n".encode("utf-16"), "other secrets"),
            (b"gr\xfcn", "other secrets"),
            ("\ngreen".encode("utf-8-sig"), "empty"),
        ):
            self.file.write_bytes(content)
            (line,) = misread_file_warnings(configuration)
            self.assertRegex(line, f"{word}.*e2d snapshot rekey")
