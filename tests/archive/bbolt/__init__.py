"""Tests of `e2d.archive.bbolt`."""
