"""Tests of `e2d.snapshots.restoring.drill`."""
