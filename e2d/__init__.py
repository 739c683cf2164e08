"""e2d deploys etcd clusters and keeps them alive."""

__all__ = ["__version__"]

__version__ = "2.0.0"
