"""Which node takes snapshots, writes the change log and runs drills. Pure."""
