"""The files that operators write are read, whichever editor saved them."""

from collections.abc import Iterator
from json import detect_encoding
from pathlib import Path

from hypothesis import given
from hypothesis.strategies import binary

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.recipients import parse_key
from e2d.cli.daemon.loading import load
from e2d.cli.gossip import _read_or_generate_key
from e2d.config import ConfigurationError
from e2d.config.needs import DAEMON
from e2d.config.sections.hooks import Hook
from e2d.discovery.file import _read_peers
from e2d.discovery.program import _parse
from e2d.etcd.client.session import Login
from e2d.formats.text_files import SecretLine, bytes_of
from e2d.hooks.url import read_url

KEY = "ab" * 32
PEERS = "# the nodes\n10.0.0.1 # not\x0c10.0.0.9\n10.0.0.2\n"


class DetectionTests(SynchronousTestCase):
    """What the undocumented ``json.detect_encoding`` answers in Python 3.13 to 3.15."""

    def test_answers(self) -> None:
        """Another answer would change the key of stored backups."""
        answers = {
            b"": "utf-8",
            b"a": "utf-8",
            b"ab": "utf-8",
            b"abcd": "utf-8",
            b"ab\0\0": "utf-8",
            b"\xfcber": "utf-8",
            b"a\0b": "utf-8",
            b"\xef\xbb\xbf": "utf-8-sig",
            b"\xef\xbb\xbfa\0": "utf-8-sig",
            b"\xff\xfe": "utf-16",
            b"\xff\xfea\0": "utf-16",
            b"\xfe\xff\0a": "utf-16",
            b"a\0": "utf-16-le",
            b"a\0b\0": "utf-16-le",
            b"\xfc\0\0\x01": "utf-16-le",
            b"\0a": "utf-16-be",
            b"\0a\0\0": "utf-16-be",
            b"\0a\0b": "utf-16-be",
            b"\xff\xfe\0\0": "utf-32",
            b"\0\0\xfe\xff": "utf-32",
            b"a\0\0\0": "utf-32-le",
            b"\0\0\0a": "utf-32-be",
        }
        self.assertEqual({start: detect_encoding(start) for start in answers}, answers)

    def test_only_begins_like_utf_32(self) -> None:
        """Such a file gives the secret that e2d 1.6 read from it."""
        self.assertEqual(SecretLine.of(b"a\0\0\0wxyz").text, "a\0\u7877\u7a79")
        self.assertEqual(SecretLine.of(b"\0\0wxyz").text, "\0\0wxyz")

    def test_utf_32(self) -> None:
        """It is read rightly, and with the manual's mark in front as 1.6 read it."""
        for encoding, mark, old in (
            ("utf-32-le", b"\xff\xfe", b"a\0\xc3\xbc\0"),
            ("utf-32-be", b"\xef\xbb\xbf", b"\0\0\0a\0\0\0\xfc\0\0\0"),
        ):
            content = "a\xfc\n".encode(encoding)
            self.assertEqual(SecretLine.of(content).text, "a\xfc")
            self.assertEqual(bytes_of(SecretLine.of(mark + content).text), old)


class EditorTests(SynchronousTestCase):
    """All line ends, with and without a byte-order mark."""

    def saved(self, text: str, ends=("\n", "\r\n", "\r")) -> Iterator[Path]:
        """A file with a text, in each form."""
        path = Path(self.mktemp())
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            for end in ends:
                path.write_text(text, encoding, newline=end)
                yield path

    def test_peers(self) -> None:
        """A comment ends with its line, and no sooner."""
        for path in self.saved(PEERS):
            hosts = [each.host for each in _read_peers(str(path))]
            self.assertEqual(hosts, ["10.0.0.1", "10.0.0.2"])

    def test_discovery_program(self) -> None:
        """It may print such a file."""
        for path in self.saved(PEERS):
            self.assertEqual(len(list(_parse(path.read_bytes(), 7980))), 2)

    def test_configuration(self) -> None:
        """An error is reported in its line."""
        for path in self.saved("# one\ndataDir: x\nname: \x01\n"):
            error = self.assertRaises(ConfigurationError, load, str(path), DAEMON)
            self.assertIn(":3:7:", str(error))

    def test_hook_url(self) -> None:
        """``urlFile``."""
        for path in self.saved("https://example.org/a\nthe pager\n"):
            self.assertEqual(
                read_url(Hook(url_file=str(path))), "https://example.org/a"
            )

    def test_gossip_key(self) -> None:
        """``--key-file``."""
        for path in self.saved(f"{KEY}\n"):
            self.assertEqual(_read_or_generate_key(str(path), generate=False), KEY)

    def test_snapshot_secret(self) -> None:
        """``snapshot.keyFiles``."""
        for path in self.saved(f"{KEY}\n"):
            self.assertEqual(parse_key(path.read_bytes()), parse_key(KEY.encode()))

    def test_first_line(self) -> None:
        """Passwords, passphrases and signing keys keep their spaces."""
        for path in self.saved(" grün \nof 2026\n", ("\n", "\r\n")):
            self.assertEqual(Login("root", str(path)).read_password(), " grün ")
            self.assertEqual(SecretLine.of(path.read_bytes()).text, " grün ")

    def test_carriage_return(self) -> None:
        """Inside the line it is a part of the secret, as for e2d 1.1."""
        for end in (b"", b"\n", b"\r\n", b"\r"):
            self.assertEqual(SecretLine.of(b"a\rb" + end), SecretLine("a\rb", None))

    def test_not_text(self) -> None:
        """A passphrase keeps its bytes. A password is refused, and not shown."""
        self.assertEqual(bytes_of(SecretLine.of(b"gr\xfcn\r\n").text), b"gr\xfcn")
        path = Path(self.mktemp())
        path.write_bytes(b"gr\xfcn\n")
        error = self.assertRaises(ValueError, Login("root", str(path)).read_password)
        self.assertEqual(str(error), f"{path} is not valid text: save it as UTF-8")

    @given(binary())
    def test_earlier_reading(self, content: bytes) -> None:
        """Each file that gave e2d 1.1 a secret still gives one, and that one too."""
        for mark in (b"", b"\xef\xbb\xbf", b"\xff\xfe"):
            old = (mark + content).decode(errors="replace").split("\n")[0].rstrip("\r")
            line = SecretLine.of(mark + content)
            if old:
                self.assertTrue(bytes_of(line.text))
                self.assertIn(old, (line.text, line.misread))
