"""Backups, restores and undo under a real Kubernetes."""
