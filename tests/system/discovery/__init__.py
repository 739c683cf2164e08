"""Nodes find their own addresses and each other."""
