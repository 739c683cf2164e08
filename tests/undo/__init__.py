"""Tests of e2d.undo."""

import tests.properties  # noqa: F401 - sets up Hypothesis
