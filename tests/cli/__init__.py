"""Tests of `e2d.cli`."""

import tests.properties  # noqa: F401 - sets up Hypothesis
