"""e2d's clients and supervisor with real etcds."""
