"""``e2d status`` and ``e2d why``, and how the status is shown."""
