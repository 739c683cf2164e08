"""Tests of clusters of real daemons with real etcds. They run one at a time."""
