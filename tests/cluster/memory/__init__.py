"""Tests of `e2d.cluster.memory`."""
