"""Writes snapshots, the change log and heartbeats; prunes, copies and rekeys them."""
