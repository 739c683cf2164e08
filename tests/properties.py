"""
Sets up Hypothesis. Each package that has property tests imports this module.

The others do without: they run in many processes, and Hypothesis is slow to load.
"""

from hypothesis import settings

from tests.options import examples

# How long an example takes says something of the machine, nothing of the code.
settings.register_profile("e2d", deadline=None, max_examples=examples(100))
settings.load_profile("e2d")
