"""Tests of `e2d.snapshots.restore`."""
