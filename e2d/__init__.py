"""e2d deploys etcd clusters and keeps them alive."""

__all__ = ["__version__"]

__version__ = "1.5.0"
