"""The Debian package, on machines with Debian 13 and a real systemd."""
