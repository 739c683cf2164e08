"""
The words of warnings about drills.

Version 1.6 recognizes these warnings by their words, so they must not change.
"""

from __future__ import annotations

DRILL_FAILED = "a restore drill failed"
DRILLS_SKIPPED = "restore drills are skipped"

KEY_SAYS = "the key {} says "
"""The words before a quotation from one of e2d's keys in etcd."""
