"""Snapshots, the change log, drills and their stores."""
