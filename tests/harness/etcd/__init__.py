"""Real etcds of each release line, without a daemon."""
