"""Tests of `e2d.discovery.aws`."""
