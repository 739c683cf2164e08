"""Backups, restores and drills with real etcds and stores."""
