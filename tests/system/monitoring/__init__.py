"""Warnings, hooks, the dashboard and the status page."""
