"""Tests of `e2d.snapshots.drill`."""
