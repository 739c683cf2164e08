"""``e2d init``, which writes a configuration with its keys."""
