"""Tests of `e2d.cluster.bootstrap`."""
