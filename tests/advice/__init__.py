"""Tests of `e2d.advice`."""
