"""Tests of e2d.e2db."""

import tests.properties  # noqa: F401 - sets up Hypothesis
