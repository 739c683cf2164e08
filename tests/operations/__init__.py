"""Tests of `e2d.operations`."""
