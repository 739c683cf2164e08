"""Tests of e2d.config."""

import tests.properties  # noqa: F401 - sets up Hypothesis
