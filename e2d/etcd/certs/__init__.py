"""Issues and renews the files with the certificates of this node."""
