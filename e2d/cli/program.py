"""
The list of all commands.

Each command's module is imported when the command is called, and loads Twisted and
YAML only if it needs them. So ``e2d --help`` and ``e2d version`` answer at once.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module

import click
from attrs import frozen

from e2d import __version__


@frozen
class Command:
    """
    Where a command is defined.

    :param module: imported when the command is called. It has a ``click.Command`` of
        the same name.
    :param summary: one line for the list of commands.
    """

    module: str
    summary: str


COMMANDS: Mapping[str, Command] = {
    "run": Command("e2d.cli.run", "Run the daemon in the foreground."),
    "status": Command(
        "e2d.cli.status.commands",
        "Show whether the cluster is healthy and, if not, what to do.",
    ),
    "why": Command(
        "e2d.cli.status.commands", "Show the last decisions and the reasons for them."
    ),
    "explain": Command("e2d.cli.explain", "Explain a code from the status or the log."),
    "endpoints": Command(
        "e2d.cli.endpoints", "Print the URLs at which clients reach etcd."
    ),
    "etcdctl": Command("e2d.cli.etcdctl", "Run etcdctl on this cluster."),
    "member": Command("e2d.cli.members", "Remove and replace members of etcd."),
    "scale": Command("e2d.cli.members", "Change how many members the cluster has."),
    "snapshot": Command(
        "e2d.cli.backups.commands", "Take and restore snapshots of etcd."
    ),
    "keys": Command(
        "e2d.cli.keys.commands",
        "Undo a wrong delete, or see which keys fill the database.",
    ),
    "recover": Command(
        "e2d.cli.backups.recover",
        "Recover a cluster that has lost its quorum for good.",
    ),
    "gossip": Command("e2d.cli.gossip", "Show the gossip ring."),
    "discover": Command("e2d.cli.discover", "Show which machines discovery finds."),
    "restart": Command("e2d.cli.control", "Stop etcd and start it again on its data."),
    "defrag": Command("e2d.cli.defrag", "Defragment all members now, one at a time."),
    "reexec": Command(
        "e2d.cli.reexec", "Switch to the installed e2d, without stopping etcd."
    ),
    "pause": Command("e2d.cli.control", "Keep e2d from making changes for a while."),
    "resume": Command("e2d.cli.control", "End a pause."),
    "certs": Command("e2d.cli.certs.commands", "Make, show and rotate certificates."),
    "config": Command("e2d.cli.config", "Check and show configurations."),
    "version": Command("e2d.cli.version", "Show versions."),
    "completion": Command(
        "e2d.cli.completion", "Print a completion script for a shell."
    ),
}
"""In the order of ``e2d --help``, the most important first."""


class LazyGroup(click.Group):
    """A group that imports each of `COMMANDS` when it is called."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """List the names, without importing anything."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        """Import a command."""
        found = COMMANDS.get(cmd_name)
        if found is None:
            return None
        command = getattr(import_module(found.module), cmd_name)
        assert isinstance(command, click.Command)
        return command

    def format_commands(
        self,
        ctx: click.Context,  # noqa: ARG002
        formatter: click.HelpFormatter,
    ) -> None:
        """Write the list of commands, without importing them."""
        with formatter.section("Commands"):
            formatter.write_dl(
                [(name, command.summary) for name, command in COMMANDS.items()]
            )


@click.group(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="Exit codes: 0 done, 1 failed, 2 wrong usage or configuration, 3 the daemon"
    " can't be reached.",
)
@click.version_option(__version__, prog_name="e2d", message="%(prog)s %(version)s")
@click.option("-v", "--verbose", is_flag=True, hidden=True)
@click.pass_context
def program(ctx: click.Context, *, verbose: bool) -> None:
    """Deploys etcd clusters and keeps them alive."""
    # The original e2d also took --verbose before the command, and its units do so.
    ctx.default_map = {"run": {"verbose": verbose}}
