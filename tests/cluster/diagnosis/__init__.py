"""Tests of `e2d.cluster.diagnosis`."""
