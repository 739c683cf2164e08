"""What tests with real processes share: daemons, etcds, peers, stores, networks."""
