"""Tests of `e2d.snapshots.reading`."""
