"""Everyday faults, done to real nodes."""
