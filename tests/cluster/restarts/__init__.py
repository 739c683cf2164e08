"""Tests of `e2d.cluster.restarts`."""
