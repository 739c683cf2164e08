"""What the daemon and the commands ask this host before they load a configuration."""
