"""Fails any test in which e2d loses a command by formatting advice."""

import sys

from e2d.advice import Advice
from e2d.advice.target import Target

_ANOTHER = Target(socket="another.sock", config="another.yaml")


def _checked_format(advice, spec):
    module = sys._getframe(1).f_globals.get("__name__", "")
    if module.startswith("e2d.") and _ANOTHER.complete(advice) != advice:
        raise AssertionError(f"{module} loses a command; see Note [Advice]: " + advice)
    return str.__format__(advice, spec)


def install():
    """Check each f-string and call of ``format`` from now on."""
    Advice.__format__ = _checked_format
