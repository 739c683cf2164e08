"""Tests of `e2d.etcd`."""

import tests.properties  # noqa: F401 - sets up Hypothesis
