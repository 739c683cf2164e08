"""Runs the image in containers."""
