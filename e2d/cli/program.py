"""
The list of all commands.

Each command's module is imported when the command is called, and loads Twisted and
YAML only if it needs them. So ``e2d --help`` and ``e2d version`` answer at once.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from importlib import import_module
from typing import override

import click

from e2d import __version__

TASKS: Mapping[str, Mapping[str, tuple[str, str]]] = {
    "Set up": {
        "init": ("init.command", "Write a secure configuration, with its keys."),
        "config": ("config", "Check and show configurations."),
        "run": ("run", "Run the daemon in the foreground."),
        "certs": ("certs.commands", "Make, show and rotate certificates."),
        "completion": ("completion", "Print a completion script for a shell."),
    },
    "Check and diagnose": {
        "status": (
            "status.commands",
            "Show whether the cluster is healthy and, if not, what to do.",
        ),
        "explain": ("explain", "Explain a code from the status or the log."),
        "why": ("status.commands", "Show the last decisions and the reasons for them."),
        "gossip": ("gossip", "Show the gossip ring."),
        "discover": ("discover", "Show which machines discovery finds."),
        "version": ("version", "Show versions."),
    },
    "Use etcd": {
        "endpoints": ("endpoints", "Print the URLs at which clients reach etcd."),
        "etcdctl": ("etcdctl", "Run etcdctl on this cluster."),
        "wait": ("wait", "Wait until this node serves, may stop, or is backed up."),
    },
    "Back up and recover": {
        "snapshot": ("backups.commands", "Take and restore snapshots of etcd."),
        "keys": (
            "keys.commands",
            "Undo a wrong delete, or see which keys fill the database.",
        ),
        "recover": (
            "backups.recover",
            "Recover a cluster that has lost its quorum for good.",
        ),
    },
    "Maintain": {
        "member": ("members.commands", "Remove and replace members of etcd."),
        "scale": ("members.commands", "Change how many members the cluster has."),
        "restart": ("control", "Stop etcd and start it again on its data."),
        "defrag": ("defrag", "Defragment all members now, one at a time."),
        "reexec": ("reexec", "Switch to the installed e2d, without stopping etcd."),
        "pause": ("control", "Keep e2d from making changes for a while."),
        "resume": ("control", "End a pause."),
    },
}
"""
The sections of ``e2d --help``, with the module and the line of help for each command.
The module is in `e2d.cli`, and has a ``click.Command`` of the command's name.
"""

COMMANDS = {name: row for task in TASKS.values() for name, row in task.items()}
"""The commands of all `TASKS`."""


class LazyGroup(click.Group):
    """A group that imports each of `COMMANDS` when it is called."""

    @override
    def list_commands(self, ctx: click.Context) -> list[str]:
        """List the names of the commands, without importing anything."""
        return list(COMMANDS)

    @override
    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """
        Import the module of the named ``e2d`` subcommand, and return the command; None
        if there is no such command.
        """
        if cmd_name not in COMMANDS:
            return None
        module, _summary = COMMANDS[cmd_name]
        command = getattr(import_module(f"e2d.cli.{module}"), cmd_name)
        assert isinstance(command, click.Command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """
        Find a command, and check that no single-valued option has different values.
        """
        name, command, words = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            _refuse_repetitions(command, words)
        return name, command, words

    def format_commands(
        self,
        ctx: click.Context,  # noqa: ARG002
        formatter: click.HelpFormatter,
    ) -> None:
        """Write the commands for each task, without importing them."""
        width = max(map(len, COMMANDS))
        for task, commands in TASKS.items():
            with formatter.section(task):
                formatter.write_dl(
                    [(name.ljust(width), line) for name, (_, line) in commands.items()]
                )


def _refuse_repetitions(command: click.Command, words: list[str]) -> None:
    """
    Refuse two values for an option that takes one: Click would keep the last.

    The daemon only warns, so that a unit which has worked starts after an upgrade.
    """
    twin = copy(command)
    twin.params = list(map(copy, command.params))
    options = [param for param in twin.params if isinstance(param, click.Option)]
    single = [option for option in options if not (option.multiple or option.is_flag)]
    for option in single:
        option.multiple = True
    # Other mistakes are left to the command itself.
    context = click.Context(twin, resilient_parsing=True, **twin.context_settings)
    given, rest, _order = twin.make_parser(context).parse_args(list(words))
    for option in single:
        values = given.get(str(option.name), ())
        if (
            len(
                {
                    value if isinstance(value, str) else option.flag_value
                    for value in values
                }
            )
            > 1
        ):
            from e2d.cli.terminal import WrongUsage

            names = "/".join(option.opts)  # the values may be secrets
            problem = f"{names} takes one value, but got several"
            if command.name != "run":
                raise WrongUsage(f"{problem}: give it once")
            click.echo(f"warning: {problem}: only the last is used", err=True)
    if isinstance(command, click.Group) and rest and rest[0] in command.commands:
        _refuse_repetitions(command.commands[rest[0]], rest[1:])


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
