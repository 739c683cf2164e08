"""Watches nodes as operators do: with a browser, Prometheus and hooks."""
