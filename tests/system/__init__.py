"""
Tests of clusters of real daemons with real etcds. Few run at a time.

Each folder is a part of the long tests: ``make test-long-FOLDER``.
"""
