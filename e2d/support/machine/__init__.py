"""This machine: its system, clocks, threads, heap, mounts and trusted CAs."""
