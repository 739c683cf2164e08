"""The change log: records the changes between snapshots, and replays them."""
