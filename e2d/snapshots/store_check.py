"""The public name of `e2d.snapshots.reading.polling`."""

from e2d.snapshots.reading.polling import (
    CHECK_SECONDS,
    EMPTY_VALID_SECONDS,
    NOT_EMPTY_CHECK_SECONDS,
    StoreCheck,
)

__all__ = [
    "CHECK_SECONDS",
    "EMPTY_VALID_SECONDS",
    "NOT_EMPTY_CHECK_SECONDS",
    "StoreCheck",
]
