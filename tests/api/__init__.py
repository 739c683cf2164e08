"""Tests of `e2d.api`."""

import tests.properties  # noqa: F401 - sets up Hypothesis
