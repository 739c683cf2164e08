"""Tests of `e2d.etcd.data.address`."""

from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.host_addresses import MemberAddress, parse_ip
from e2d.etcd.data.address import record_address, recorded_address
from tests.packaging.tree import ROOT

RELEASED = ROOT / "tests/fixtures/released/address-1.json"
ADDRESS = MemberAddress(
    ip=parse_ip("10.9.0.1"),
    interface="wg0",
    others=(parse_ip("198.51.100.1"), parse_ip("2001:db8::1")),
)


class RecordTests(SynchronousTestCase):
    """``address.json``."""

    def setUp(self):
        """A data directory with a record."""
        self.data = self.mktemp()
        self.file = Path(self.data, "e2d/address.json")
        self.file.parent.mkdir(parents=True)
        record_address(self.data, ADDRESS)

    def test_released(self):
        """Version 1 is written and read."""
        self.assertEqual(self.file.read_bytes(), RELEASED.read_bytes())
        self.assertEqual(recorded_address(self.data), ADDRESS)

    def test_name(self):
        """The advertised name is an optional field."""
        named = evolve(ADDRESS, name="db1.shop")
        record_address(self.data, named)
        released = RELEASED.with_name("address-1-named.json")
        self.assertEqual(self.file.read_bytes(), released.read_bytes())
        self.assertEqual(recorded_address(self.data), named)

    def test_damaged(self):
        """A damaged record counts as none, since the peer URL can stand in."""
        for text in ("", "[]", '{"address": "db1"}'):
            self.file.write_text(text)
            self.assertIsNone(recorded_address(self.data))

    def test_forgotten(self):
        """The record goes once the configuration names all hosts."""
        record_address(self.data, None)
        self.assertFalse(self.file.exists())
