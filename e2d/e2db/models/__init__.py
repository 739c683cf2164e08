"""How the classes of a program become keys and values. No I/O."""
