"""``e2d run``: runs the daemon."""

from __future__ import annotations

import gc
from collections.abc import Callable
from typing import Any

import click

from e2d.cli.options import config_option
from e2d.config.original_flags import FLAGS
from e2d.support.machine.linux import require_linux

_SHORT = {"required-cluster-size": ["-n"]}
_SWITCH = {"is_flag": False, "flag_value": "true"}
_SWITCHES = {"snapshot-compression": _SWITCH, "snapshot-encryption": _SWITCH}


def _original_flags(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the flags of Go e2d as hidden options, which only the manual mentions."""
    for flag in FLAGS:
        names = [f"--{flag}", *_SHORT.get(flag, [])]
        settings: dict[str, Any] = _SWITCHES.get(flag, {})
        command = click.option(*names, hidden=True, **settings)(command)
    return command


@click.command()
@config_option(
    help="The configuration file; - for standard input. Default: config.yaml in the"
    " working directory or, if there is none, a single node on loopback."
)
@click.option(
    "--log-format",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="Text for people, JSON lines for machines.",
)
@click.option(
    "--listen",
    type=click.Choice(["one", "all"]),
    help="Listen on the node's address, or on all of the host's. The keys listen and"
    " network take precedence.",
)
@click.option(
    "--insecure",
    flag_value="true",
    default=None,
    help="Let a new cluster serve other hosts without TLS, as the key insecure does.",
)
@click.option("-v", "--verbose", is_flag=True, help="Log details for developers.")
@click.option("--load-only", is_flag=True, hidden=True)  # the trial before a reexec
@_original_flags
@click.pass_context
def run(
    ctx: click.Context,
    /,
    *,
    config: str | None,
    log_format: str,
    verbose: bool,
    load_only: bool,
    **settings: str | None,
) -> None:
    """
    Run the daemon in the foreground.

    SIGTERM and SIGINT stop it cleanly, with exit code 0.
    """
    require_linux()
    gc.enable()  # only short commands go without the collector
    from e2d.tap import daemon

    flags = {
        name.replace("_", "-"): text
        for name, text in settings.items()
        if text is not None
    }
    if load_only:
        daemon.load_only(config, flags)
    else:
        ctx.exit(daemon.run_foreground(config, log_format, verbose, flags))
