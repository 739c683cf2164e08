"""e2db on real etcds."""
