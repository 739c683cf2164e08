"""Tests of `e2d.snapshots.changes`."""
