"""Tests of `e2d.cluster.trust`."""
