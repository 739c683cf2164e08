"""How commands find the running daemon, and talk to it."""
