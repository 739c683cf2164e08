"""Gossip peers of e2d, memberlist and serf."""
