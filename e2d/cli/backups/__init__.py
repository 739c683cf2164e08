"""``e2d snapshot`` and ``e2d recover``, and how commands reach the backups."""
