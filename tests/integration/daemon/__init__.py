"""One daemon and its commands, as real processes."""
