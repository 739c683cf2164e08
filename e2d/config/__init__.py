"""
Reads a file into a checked `Configuration`, and writes it back. Does no I/O.

A text becomes a tree (`document`), the values of its keys (`settings`), and a
`Configuration` (`building`), which is checked (`checks`). `keys` says how to add a key;
the keys themselves are in `sections` and `configuration`.
"""

from e2d.config.building import HostFacts
from e2d.config.configuration import Configuration
from e2d.config.loading import Loaded, default, load, read_configuration
from e2d.config.problems import ConfigProblem, ConfigurationError
from e2d.config.writing import show

__all__ = [
    "ConfigProblem",
    "Configuration",
    "ConfigurationError",
    "HostFacts",
    "Loaded",
    "default",
    "load",
    "read_configuration",
    "show",
]
