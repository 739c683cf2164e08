"""Tests of `e2d.snapshots.writing.changes`."""
