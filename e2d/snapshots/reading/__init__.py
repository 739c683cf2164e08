"""Reads what a store holds: manifests, heartbeats, claims and the change log."""
