"""Names snapshots, and keeps them beyond the retention."""
