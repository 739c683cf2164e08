"""Changes to etcd that several adaptors make, through any client."""
