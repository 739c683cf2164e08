"""Finds the narrowest selection that has certain keys, for a suggested command."""

from __future__ import annotations

import re
from itertools import takewhile

from e2d.archive.rows import Selection
from e2d.undo.kubernetes.keys import Kubernetes

TABLE = re.compile(rb"/e2db/[^/]+/tables/[^/]+/")
"""Matches the prefix of an e2db table."""

_MAX_BYTES = 500
"""The longest key or prefix that is suggested. A key may have 1.5 MB."""

type Bounds = tuple[bytes, ...]
"""The lowest and the highest of some keys; empty if there are no keys."""


def bounds_of(*keys: bytes) -> Bounds:
    """The lowest and the highest of the keys."""
    return (min(keys), max(keys)) if keys else ()


def shared_prefix(bounds: Bounds) -> bytes:
    """
    The longest prefix of all keys within the bounds that cuts no number in two:
    ``/orders/01`` and ``/orders/09`` give ``/orders/``.
    """
    columns = zip(*(key[:_MAX_BYTES] for key in bounds), strict=False)
    shared = bytes(same[0] for same in takewhile(lambda c: c[0] == c[-1], columns))
    is_cut = any(key[len(shared) :][:1].isdigit() for key in bounds)
    return shared.rstrip(b"0123456789") if is_cut else shared


def narrowest(selection: Selection, bounds: Bounds) -> Selection:
    """
    The smallest part of a selection that has all its keys within the bounds.

    An e2db table stays whole, because its rows need their indexes. A selection of
    Kubernetes objects is not narrowed, because its commands do more than a prefix's.
    """
    if not (bounds and selection.is_prefix) or isinstance(selection, Kubernetes):
        return selection
    shared = shared_prefix(bounds)
    if table := TABLE.match(shared):
        shared = table[0]
    elif shared == bounds[-1]:
        return Selection(shared, is_prefix=False)
    prefix = max(shared, selection.key, key=len)
    excluded = tuple(part for part in selection.excluded if part.startswith(prefix))
    return Selection(prefix, is_prefix=True, excluded=excluded)
