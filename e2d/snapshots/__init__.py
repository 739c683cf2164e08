"""
The backups.

`stores` moves bytes, and `reading` turns them into values. `writing` and `restoring`
use both, but not each other. `opening` makes the configured store, and `building` makes
the daemon's services, which `feature` holds.
"""
