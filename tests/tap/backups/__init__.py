"""Tests of `e2d.tap.backups`."""
