"""Tests of `e2d.support`."""
