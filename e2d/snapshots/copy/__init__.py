"""Copies backups from one store to another, without a key."""
