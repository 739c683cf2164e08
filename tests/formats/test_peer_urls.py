"""Tests of `e2d.formats.peer_urls`, and of the values that use it."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.formats.peer_urls import usual_spelling
from e2d.model import EtcdMember, Voter

USUAL, SECOND = "http://db1:2380", "http://db1:02380"


class SpellingTests(SynchronousTestCase):
    """Only a zero before the port is dropped."""

    def test_other_zeros(self):
        """Port 0 and the zeros in an IPv6 address stay."""
        for url in (USUAL, "http://127.0.0.1:0", "http://[fd00:0::01]:2380", "01"):
            self.assertEqual(usual_spelling(url), url)
        self.assertEqual(usual_spelling("http://[::01]:023800"), "http://[::01]:23800")

    def test_member(self):
        """A member has the usual spelling, and keeps etcd's, also in a copy."""
        member = evolve(EtcdMember(member_id=1, name="", peer_urls=(SECOND,)), name="a")
        self.assertEqual((member.peer_urls, member.listed_urls), ((USUAL,), (SECOND,)))

    def test_voter(self):
        """An older node gossips etcd's spelling."""
        voter = Voter(member_id=1, name="a", peer_urls=(SECOND,))
        self.assertEqual(voter.peer_urls, (USUAL,))
