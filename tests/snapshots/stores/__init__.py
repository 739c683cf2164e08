"""Tests of `e2d.snapshots.stores`."""
