"""Tests of `e2d.tap.configuration`."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.tap.configuration import name_from_host


class NameTests(SynchronousTestCase):
    """`name_from_host`."""

    def test_alone(self) -> None:
        """A node without others is called what its host is."""
        self.assertEqual(name_from_host("db1", ""), "db1")

    def test_beside_others(self) -> None:
        """Two hosts with one name do not get the same."""
        self.assertEqual(
            name_from_host("ip-10-0-2-15.ec2.internal", "3fa29c"), "ip-10-0-2-15-3fa29c"
        )

    def test_fit_for_dns(self) -> None:
        """Whatever the host is called, the name is one label."""
        self.assertEqual(name_from_host("Büro_PC", "3fa29c"), "b-ro-pc-3fa29c")
        self.assertEqual(name_from_host("", "3fa29c"), "3fa29c")
        self.assertEqual(name_from_host("--", ""), "e2d")
        self.assertEqual(name_from_host("x" * 80, "3fa29c"), "x" * 56 + "-3fa29c")
