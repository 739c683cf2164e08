"""When to compact, defragment and disarm, and which member does it."""
