"""``e2d snapshot rekey``: changes the keys that decrypt and sign the backups."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.cli.backups.access import (
    describe_error,
    make_fetcher,
    require_file,
    require_working_memory,
    with_store,
)
from e2d.cli.backups.options import (
    KeyOptions,
    key_options,
    store_config_option,
)
from e2d.cli.backups.output import (
    progress_bar,
)
from e2d.cli.config import json_option, load_or_refuse
from e2d.cli.terminal import (
    WrongUsage,
    aborting_on_interrupt,
    print_result,
)
from e2d.config import needs
from e2d.interfaces import ISnapshotStore
from e2d.snapshots.reading.protection import Weakness
from e2d.status.text import format_count, printable

if TYPE_CHECKING:
    from e2d.support.machine.threads import SnapshotThreads

_COPY_UNCHANGED = "note: any copy of the store still needs the old keys, so keep them"


@click.command()
@store_config_option
@click.option("--yes", is_flag=True, help="With --unsigned, sign without asking.")
@json_option
@key_options
def rekey(config: str | None, *, yes: bool, as_json: bool, opening: KeyOptions) -> None:
    """
    Let the keys that are configured now decrypt all snapshots.

    Give the old keys or passphrases with --key. The snapshots' .json files and the
    change log are signed and uploaded again. A snapshot is uploaded again only if e2d
    1.1 or older encrypted it with a passphrase that is not UTF-8. Copies of the store
    still need the old keys.
    """
    configuration = load_or_refuse(config, needs.REKEY).configuration
    require_file(config, configuration)
    weaknesses: set[Weakness] = set()
    if not (
        configuration.snapshot.encryption or configuration.snapshot.signing_key_file
    ):
        raise WrongUsage(
            "snapshot.encryption is off, so there are no keys to change to; switch "
            "it on first"
        )

    async def change(
        pool: SnapshotThreads, store: ISnapshotStore
    ) -> tuple[list[str], list[str]]:
        from twisted.internet.task import deferLater

        from e2d.snapshots.writing.rekeying import Rekeyer
        from e2d.support.machine.clock import wall_clock

        async def wait(seconds: float) -> None:
            click.echo(f"checking for {seconds:.0f} s whether a cluster runs", err=True)
            await deferLater(pool.reactor, seconds)

        fetcher = await make_fetcher(configuration, opening, pool, store)
        fetcher = evolve(
            fetcher, warn=lambda _subject, weakness: weaknesses.add(weakness)
        )
        rekeyer = Rekeyer(
            store,
            fetcher,
            fetcher.keys,
            opening.unsigned,
            configuration.data_dir,
            partial(_confirm, yes=yes),
            describe_error,
        )
        click.echo("changing the keys of all snapshots and change logs", err=True)
        changed, problems = await rekeyer.rekey_all(progress_bar)
        return changed, problems + await rekeyer.sign_records(wall_clock(), wait)

    require_working_memory()
    changed, problems = with_store(configuration, change)
    if weaknesses & {Weakness.UNENCRYPTED, Weakness.UNPROTECTED}:
        click.echo("warning: some backups are not encrypted, and stay so", err=True)
    click.echo(_COPY_UNCHANGED, err=True)
    text = f"changed {format_count(len(changed), 'snapshot')}"
    print_result({"changed": changed, "problems": problems}, text, as_json=as_json)
    if problems:
        stay = "was not changed" if len(problems) == 1 else "were not changed"
        message = f"{format_count(len(problems), 'object')} {stay}: {problems[0]}"
        raise click.ClickException(printable(message))


def _confirm(names: Sequence[str], *, yes: bool) -> bool:
    """Name unsigned backups, and ask whether to sign them if there is a terminal."""
    for name in names:
        click.echo(f"unsigned: {name}", err=True)
    click.echo(
        "warning: the objects above have no signature that this node can check."
        " Anybody who can write to the store can add such objects, and restores trust"
        " them once they are signed.",
        err=True,
    )
    if yes or not all(stream and stream.isatty() for stream in (sys.stdin, sys.stderr)):
        return True
    with aborting_on_interrupt():
        return click.confirm("Sign them?", err=True)
