"""Tests of e2d.discovery."""

import tests.properties  # noqa: F401 - sets up Hypothesis
