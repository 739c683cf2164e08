"""Tests of `e2d.cluster.recovery`."""
