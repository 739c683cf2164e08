"""Decoding a watch response piece by piece."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client.changes import _changes_of, _end_of_whole_fields
from e2d.rpc.messages import message_class

PUT = {"kv": {"key": b"a", "mod_revision": 2, "value": bytes(200)}}
LEASED = {"kv": {"key": b"b", "mod_revision": 3, "lease": 7}}
DELETE = {"type": 1, "kv": {"key": b"a", "mod_revision": 4}}


def response(*events) -> bytes:
    """An encoded response with these events."""
    return message_class("WatchResponse")(events=events).SerializeToString()


class DecodingTests(SynchronousTestCase):
    """Pieces of a response."""

    def test_cut_anywhere(self) -> None:
        """Only whole events count, also if the cut is within a length."""
        data, size = response(PUT, PUT), len(response(PUT))
        for cut in range(len(data) + 1):
            self.assertEqual(_end_of_whole_fields(data[:cut]), cut - cut % size)

    def test_kinds(self) -> None:
        """A put is the same beside leases and deletes; a delete has only its key."""
        plain, leased, mixed = (
            _changes_of(data, message_class("WatchRows").FromString(data).events)
            for data in (
                response(PUT),
                response(PUT, LEASED),
                response(PUT, LEASED, DELETE),
            )
        )
        self.assertEqual((leased[0][:1], leased[1]), (plain[0], [0, 7]))
        self.assertEqual(mixed, ([*leased[0], (4, True, b"\x0a\x01a")], [0, 7, 0]))
