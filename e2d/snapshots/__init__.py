"""
The backups.

`stores` moves bytes, and `reading` turns them into values. `writing` and `restoring`
use both, but not each other.
"""
