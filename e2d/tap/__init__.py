"""
The daemon, which ``twistd e2d`` and ``e2d run`` both start.

`makeService` returns a ``MultiService``. Start reading at `e2d.tap.tree`, which lists
its children in their order. `e2d.tap.agent` has the shorter list of a backup agent, and
`e2d.tap.daemon` the root that starts and stops them.

Only this package imports all others, and the reactor. Nothing is bound, started or
locked before the service starts, since twistd forks before that.

This module imports the daemon late, because the backup commands use the package too.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import nullcontext
from typing import cast

from twisted.application.service import MultiService
from twisted.logger import ILogObserver, globalLogPublisher
from twisted.python import usage

from e2d.interfaces import IDaemonReactor

__all__ = ["Options", "makeService"]


class Options(usage.Options):
    """The command-line options of ``twistd e2d``."""

    optParameters = [
        [
            "config",
            "c",
            None,
            "The configuration file, or - for standard input. The default is"
            " ./config.yaml if it exists, otherwise a single node on loopback.",
        ]
    ]

    def __setitem__(self, name: str, value: object) -> None:
        """
        Set an option, and warn if that replaces another value, as ``e2d run`` does.
        """
        if self.get(name) not in (None, value):
            problem = f"--{name} takes one value, but got several"
            sys.stderr.write(f"warning: {problem}: only the last is used\n")
        super().__setitem__(name, value)

    def parseOptions(self, options: Sequence[str] | None = None) -> None:
        """
        Parse the command line; on wrong usage, print one line and exit with code 2.

        twistd itself would exit with 0 or 1, depending on its version, and print all of
        its help.
        """
        from e2d.tap.loading import EXIT_CONFIGURATION, exit_with

        try:
            super().parseOptions(options)
        except usage.UsageError as error:
            raise exit_with(
                f"{error} (see twistd e2d --help)", EXIT_CONFIGURATION
            ) from None


def makeService(
    options: Options, reactor: IDaemonReactor | None = None
) -> MultiService:
    """
    Make the tree of services that ``twistd e2d`` runs.

    Its children are replaced if the node's address comes late, and if twistd changes
    the user or the directory. So look them up by name, and add your own to the root.

    :param reactor: None: the global one.
    """
    from e2d.tap.daemon import Daemon
    from e2d.tap.log_stream import queued
    from e2d.tap.twistd import Twistd

    outer = getattr(options, "parent", None) or {}  # a .tac file has none
    log = queued(sys.stdout) if outer.get("nodaemon") else None
    if log is not None:
        sys.stdout = log  # twistd is about to send its log there
    twistd = Twistd(outer)
    starting = twistd.starting if outer else nullcontext
    daemon = Daemon(reactor, options["config"], log=log, starting=starting)
    # twistd adds its own observer later.
    globalLogPublisher.addObserver(cast("ILogObserver", daemon.complete_advice))
    if outer:
        twistd.prepare()
        globalLogPublisher.addObserver(cast("ILogObserver", twistd.hide_details))
    return daemon
