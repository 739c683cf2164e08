"""The gossip formats of Go e2d, for rings in which both programs run."""
