"""Tests of `e2d.discovery.file`."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from hypothesis import example, given
from hypothesis import strategies as st

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.trial.unittest import SynchronousTestCase, TestCase

from e2d.discovery.file import PeersFile
from e2d.discovery.testing import DiscoveryContract
from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Address


def at_once[T](function: Callable[[], T]) -> Awaitable[T]:
    """Run a function without a pool."""
    return maybeDeferred(function)


class PeersFileContractTests(DiscoveryContract, TestCase):
    """`PeersFile` is an `IDiscovery`."""

    def make(self, found: Sequence[Address]) -> IDiscovery:
        """Make a source with a file of these addresses."""
        self.path = Path(self.mktemp())
        discovery = PeersFile(str(self.path), at_once)
        self.change(discovery, found)
        return discovery

    def change(self, discovery: IDiscovery, found: Sequence[Address]) -> None:
        """Write these addresses to the file."""
        self.assertIn(str(self.path), discovery.label)
        self.path.write_text("".join(f"{address}\n" for address in found))

    def spoil(self, discovery: IDiscovery) -> None:
        """Remove the file."""
        self.assertIn(str(self.path), discovery.label)
        self.path.unlink()


class PeersFileTests(SynchronousTestCase):
    """Valid and invalid files."""

    def setUp(self) -> None:
        """Given a place for a file."""
        self.path = Path(self.mktemp())
        self.discovery = PeersFile(str(self.path), at_once)

    def test_marked(self) -> None:
        """A byte-order mark is not part of the first address."""
        for encoding in ("utf-8-sig", "utf-16"):
            found = self.found("10.0.0.1\r\nn2:80\r\n", encoding)
            self.assertEqual(found, ["10.0.0.1:7980", "n2:80"])

    def found(self, content: str, encoding: str = "utf-8") -> list[str]:
        """The addresses in a file."""
        self.path.write_text(content, encoding)
        looking = Deferred.fromCoroutine(self.discovery.discover())
        return [str(each.address) for each in self.successResultOf(looking)]

    def refusal(self, content: bytes | None = None) -> str:
        """Why a file is refused, without its path."""
        if content is not None:
            self.path.write_bytes(content)
        looking = Deferred.fromCoroutine(self.discovery.discover())
        reason = self.failureResultOf(looking, DiscoveryFailed).value.reason
        self.assertTrue(reason.startswith(str(self.path)), reason)
        return str(reason.removeprefix(str(self.path)))

    def test_remarks(self) -> None:
        """Comments, blanks and empty lines are ignored; the end needs no newline."""
        content = "# the blue ones\n\n 10.0.0.1:7980 # n1\n\tn2.example:80\r\nn3:80"
        self.assertEqual(
            ["10.0.0.1:7980", "n2.example:80", "n3:80"], self.found(content)
        )

    def test_port_left_out(self) -> None:
        """An address without a port has the default port."""
        content = "10.0.0.1\nn2\n2001:db8::3\n"
        expected = ["10.0.0.1:7980", "n2:7980", "[2001:db8::3]:7980"]
        self.assertEqual(expected, self.found(content))

    def test_twice(self) -> None:
        """What is listed twice is found once."""
        self.assertEqual(["n2:7980"], self.found("n2\nn2:7980\n"))

    def test_link(self) -> None:
        """The file may be a symbolic link."""
        self.path.symlink_to(self.path.with_suffix(".1").name)
        self.assertEqual(["n2:7980"], self.found("n2\n"))

    def test_missing(self) -> None:
        """A missing file is a failure."""
        self.assertIn("no such file", self.refusal())

    def test_empty(self) -> None:
        """A file without addresses is a failure."""
        self.assertIn("no address", self.refusal(b""))
        self.assertIn("no address", self.refusal(b"# soon\n"))

    def test_line(self) -> None:
        """A line that is no address is reported, and the whole file refused."""
        self.assertRegex(
            self.refusal(b"n1\nn2 n3\n"), "^:2: `n2 n3` .*port.*10.0.0.2:7980"
        )

    def test_not_a_file(self) -> None:
        """A directory or a pipe is refused without blocking."""
        self.path.mkdir()
        self.assertIn("not a regular file", self.refusal())
        self.path.rmdir()
        os.mkfifo(self.path)
        self.assertIn("not a regular file", self.refusal())

    def test_path_through_a_file(self) -> None:
        """Errors of the system are reported, with a remedy."""
        self.path.write_text("")
        beneath = PeersFile(f"{self.path}/peers", at_once)
        looking = Deferred.fromCoroutine(beneath.discover())
        reason = self.failureResultOf(looking, DiscoveryFailed).value.reason
        self.assertRegex(reason, "Not a directory.*discovery.file")

    def test_too_long(self) -> None:
        """A file may have 64 KiB, and not more."""
        self.assertIn("longer than 65536 bytes", self.refusal(b"n1\n" + b"#" * 65534))
        self.assertEqual(["n1:7980"], self.found("n1\n" + "#" * 65533))

    def test_too_many(self) -> None:
        """More than 1024 addresses are refused."""
        lines = "".join(f"n{number}\n" for number in range(1024))
        self.assertEqual(1024, len(self.found(lines)))
        self.assertIn("1025 addresses", self.refusal(lines.encode() + b"m\n"))

    @given(st.binary(max_size=200))
    @example(b"\xff\xfe")
    @example(b"n1\x00")
    def test_any_bytes(self, content: bytes) -> None:
        """Any bytes give addresses, or one line that says what is wrong."""
        self.path.write_bytes(content)
        looking = Deferred.fromCoroutine(self.discovery.discover())
        looking.addErrback(lambda failure: failure.trap(DiscoveryFailed) and None)
        result = self.successResultOf(looking)
        self.assertNotEqual((), result)
