"""Tests of `e2d.cluster.membership`."""
