"""Tests of `e2d.e2db.models`."""
