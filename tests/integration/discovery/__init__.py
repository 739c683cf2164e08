"""The providers of discovery on real sockets."""
