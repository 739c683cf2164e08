"""The main job of e2d, once. ``make test`` runs this module."""

from __future__ import annotations

from tests.harness.snapshots.restores import RestoreTestCase, lose, save, start


class SmokeTests(RestoreTestCase):
    """Three nodes with backups in a directory."""

    smoke = True

    def test_all_disks_are_lost(self) -> None:
        """They form a cluster, lose all disks, and restore the data by themselves."""
        cluster = self.backed_up()
        nodes = cluster.found()
        save(cluster, nodes[0])
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
