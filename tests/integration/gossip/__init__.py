"""Gossip on real sockets, with real peers of memberlist."""
