"""Tests of `e2d.formats`."""
