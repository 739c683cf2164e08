"""Tests of e2d.gossip."""

import tests.properties  # noqa: F401 - sets up Hypothesis
