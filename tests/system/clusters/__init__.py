"""Clusters form, and lose, replace and move their members."""
