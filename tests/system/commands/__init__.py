"""The first steps of a new user, and commands on a terminal."""
