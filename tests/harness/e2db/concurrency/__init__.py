"""What the tests of e2db under concurrency and failures are made of."""
