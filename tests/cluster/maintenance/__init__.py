"""Tests of `e2d.cluster.maintenance`."""
