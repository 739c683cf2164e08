"""Long runs that look for leaks."""
