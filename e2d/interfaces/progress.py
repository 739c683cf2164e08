"""How long work shows its progress, if a command has a terminal for that."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

type ShowProgress = Callable[[str, int], AbstractContextManager[Callable[[int], None]]]
"""
Begins a progress bar, given its label and the total amount of work.

The ``with`` block gets a function to call with the amount that is done so far.
"""


def no_progress(
    _label: str, _total: int
) -> AbstractContextManager[Callable[[int], None]]:
    """A ``ShowProgress`` that shows nothing, as in the daemon."""
    return nullcontext(lambda _done: None)
