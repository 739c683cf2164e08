"""The steps before the daemon builds its services: configuration and address."""
