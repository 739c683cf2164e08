"""Warns of deprecated names; see docs/reference/programming/python-api.rst."""

from __future__ import annotations

import warnings


def warn_deprecated(what: str, advice: str, stacklevel: int = 3) -> None:
    """Issue a deprecation warning, by default at the line that called the caller."""
    warnings.warn(f"{what} is deprecated: {advice}", DeprecationWarning, stacklevel)
