"""SHA-256 in a thread."""

import hashlib
import threading

from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.reading.unpacking import ThreadedHash


class HashTests(SynchronousTestCase):
    """With real threads."""

    def test_many_pieces(self) -> None:
        """All are hashed in order, few are held, and the thread ends with the block."""
        pieces = [bytes([number]) * 10_000 for number in range(100)]
        before = set(threading.enumerate())
        with ThreadedHash() as digest:
            for piece in pieces:
                digest.update(piece)
                self.assertLess(len(digest._waiting), 10)
            found = digest.copy().digest()
        self.assertEqual(found, hashlib.sha256(b"".join(pieces)).digest())
        self.assertLessEqual(set(threading.enumerate()), before)
