"""Tests of the decisions: literal observations, literal plans."""

import tests.properties  # noqa: F401 - sets up Hypothesis
