"""Tests of e2d.archive."""

import tests.properties  # noqa: F401 - sets up Hypothesis
