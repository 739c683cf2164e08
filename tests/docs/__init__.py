"""What the manual shows is true; these tests start no process."""
