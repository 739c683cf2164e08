"""Defragmentation, full databases, restarts and reboots."""
