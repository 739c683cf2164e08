"""Types the commands that the manual and e2d give."""
