"""Clusters with gigabytes of data."""
