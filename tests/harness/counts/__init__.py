"""Counts what a daemon loads and does, and compares that with a record."""
