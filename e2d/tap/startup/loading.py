"""Loads the daemon's configuration and the code for it, or ends the process."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from importlib import import_module

from e2d.config.building import HostFacts
from e2d.config.loading import STANDARD_INPUT, Loaded, read_configuration
from e2d.config.original_flags import OriginalFlags
from e2d.config.problems import ConfigurationError
from e2d.host import this_host
from e2d.tap.process import BaseComposition

EXIT_FAILED = 1
EXIT_CONFIGURATION = 2


def exit_with(message: str, code: int) -> SystemExit:
    """Print one line to standard error, and return a ``SystemExit`` to raise."""
    sys.stderr.write(f"e2d: {message}\n")
    sys.stderr.flush()
    return SystemExit(code)


def read_file(path: str | None, flags: Mapping[str, str], host: HostFacts) -> Loaded:
    """
    Read the configuration.

    :raises ConfigurationError: it has errors.
    """
    return read_configuration(
        path,
        opener=lambda name: open(name, "rb"),
        standard_input=sys.stdin.buffer,
        host=host,
        original=OriginalFlags(flags=flags, environment=os.environ),
    )


def load(path: str | None, flags: Mapping[str, str]) -> Loaded:
    """
    Read and check the configuration.

    :param path: a file, ``-``, or None for the default places.
    :param flags: flags of Go e2d, by name.
    :raises SystemExit: 2, after a line for each problem on standard error, and their
        number if there are several. 1 if the file may only be late.
    """
    try:
        return read_file(path, flags, this_host(waited=0))
    except ConfigurationError as error:
        message = str(error)
        if len(error.problems) > 1:
            for problem in error.problems:
                sys.stderr.write(f"{problem}\n")
            message = f"{len(error.problems)} errors in the configuration"
        code = EXIT_FAILED if _may_be_late(path) else EXIT_CONFIGURATION
        raise exit_with(message, code) from None


def _may_be_late(path: str | None) -> bool:
    """Whether systemd should try again, since a mount may still bring the file."""
    if path is None or path == STANDARD_INPUT or "NOTIFY_SOCKET" not in os.environ:
        return False
    return not os.path.exists(path)


def composition_for(loaded: Loaded) -> type[BaseComposition]:
    """
    Import and return the class that builds either the daemon or the backup agent.

    Only one is imported, so that an agent loads nothing that manages a cluster.
    """
    if loaded.configuration.is_agent:
        from e2d.tap.agent import AgentComposition

        return AgentComposition
    from e2d.tap.composition import Composition

    return Composition


def load_only(path: str | None, flags: Mapping[str, str]) -> None:
    """
    Read and check the configuration with `load`, and import the modules that the daemon
    would need. Start nothing.
    """
    from e2d.tap.kept_code import PRELOADED_MODULES

    loaded = load(path, flags)
    composition_for(loaded)
    for name in (*PRELOADED_MODULES, "e2d.api.service", "e2d.tap.ring"):
        import_module(name)
    if any(not hook.command for hook in loaded.configuration.hooks):
        import_module("e2d.hooks.url")
    store = loaded.configuration.snapshot.file
    if loaded.configuration.tls or store is not None:
        import_module("e2d.etcd.client.http2")
    if store is not None:
        from e2d.snapshots.opening import is_s3

        import_module("e2d.tap.backups.building")
        if is_s3(store):
            import_module("e2d.snapshots.stores.s3.store")
