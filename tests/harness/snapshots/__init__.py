"""What tests of the change log, drills, restores and undo share."""
