"""Tests of `e2d.cluster.backups`."""
