"""``e2d keys``."""
