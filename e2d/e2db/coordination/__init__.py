"""Leases, locks, elections and counters."""
