"""Tests of `e2d.config.needs`."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import ConfigurationError, load, needs, settings
from e2d.config.configuration import KEYS, SECTIONS
from tests.config.golden import broken_files, messages
from tests.config.loading import HOST, HOSTLESS, beta
from tests.options import slow


def stopping(text: str, needed: needs.Needs) -> list[str]:
    """The keys of the errors that stop a command on a host without a network."""
    try:
        load(beta(text), source="test.yaml", host=HOSTLESS, needs=needed)
    except ConfigurationError as error:
        return [each.key for each in error.problems]
    return []


class NeedsTests(SynchronousTestCase):
    """Which errors stop a command."""

    def test_many_unknown_keys(self) -> None:
        """Only 100 unknown keys are looked up; a later one may be any needed key."""
        looked_up: set[str] = set()
        self.patch(settings, "nearest", lambda word, _known: looked_up.add(word))
        text = "".join(f"key{number}: 1\n" for number in range(100))
        self.assertEqual(stopping(text, needs.DAEMON), [])
        self.assertEqual(stopping(text + "dataDri: /x", needs.DAEMON), [""])
        self.assertEqual(len(looked_up), 100)

    def test_other_keys(self) -> None:
        """Errors in other keys are handed back, and the needed keys are read."""
        text = "dataDir: /x\nevictAfter: soon\nzzz: 1\napi: {addr: 1}"
        found = load(beta(text), source="", host=HOST, needs=needs.DAEMON)
        self.assertEqual("/x", found.configuration.data_dir)
        self.assertEqual(
            ["evictAfter", "zzz", "api.addr"], [each.key for each in found.ignored]
        )

    def test_needed_keys(self) -> None:
        """A needed key stops it if it is wrong, misspelt, misplaced or given twice."""
        for text in (
            "dataDir: [1]",
            "datadir: /x",
            "socket: /x",
            "api: 1",
            "apii: {socket: /x}",
            "api: {socket: /x, socket: /y}",
            "kind: Pod",
            "dataDir: [",
        ):
            self.assertEqual(1, len(stopping(text, needs.DAEMON)), text)

    def test_addresses(self) -> None:
        """A missing address stops no command; a wrong one, only those that use it."""
        self.assertEqual([], stopping("", needs.SAVE))
        self.assertEqual([], stopping("network: a b", needs.DRILL))
        self.assertEqual(["network"], stopping("network: a b", needs.SAVE))
        self.assertEqual((False, True), (needs.OPEN.addresses, needs.SAVE.addresses))

    def test_gossip_without_a_key(self) -> None:
        """An error that is shown at ``caCert`` and is about gossip stops no fetch."""
        text = "caCert: /ca.crt\ndiscovery: {initialPeers: [db2]}"
        self.assertEqual([], stopping(text, needs.OPEN))

    def test_nothing_is_deleted_by_defaults(self) -> None:
        """A section in the wrong place stops a command that deletes."""
        text = "snapshot: {file: 'file:///x/'}\nzzz: {last: 1000}"
        self.assertEqual([], stopping(text, needs.LIST))
        self.assertEqual(["zzz"], stopping(text, needs.PRUNE))

    @slow
    def test_everything(self) -> None:
        """The daemon ignores no error, and no error breaks a command's reading."""
        for path in broken_files():
            self.assertTrue(messages(path), path)
            try:
                found = load(path.read_text(), source="", host=HOST, needs=needs.DAEMON)
            except ConfigurationError:
                continue
            self.assertEqual(len(found.ignored), len(messages(path)), path)

    def test_paths_exist(self) -> None:
        """Each needed path is a key or a section."""
        lists = [each for each in vars(needs).values() if isinstance(each, needs.Needs)]
        paths = {path for each in lists for path in each.paths}
        self.assertEqual(set(), paths - {*KEYS, *SECTIONS})
