"""``e2d certs``."""
