"""Tests of the memberlist protocol."""

import tests.properties  # noqa: F401 - sets up Hypothesis
