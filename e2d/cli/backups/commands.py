"""
``e2d snapshot``: takes, lists, checks and fetches backups.

These commands do not need the daemon, but only the configuration and the store. So a
backup can be fetched on a machine on which nothing else is left.
"""

from __future__ import annotations

import click

from e2d.cli.backups.copying import copy
from e2d.cli.backups.keeping.command import keep
from e2d.cli.backups.listing.drills import drills
from e2d.cli.backups.listing.snapshots import list_snapshots
from e2d.cli.backups.pruning import prune
from e2d.cli.backups.reading import fetch, show, verify
from e2d.cli.backups.rekeying import rekey
from e2d.cli.backups.restore_command import restore
from e2d.cli.backups.saving import save


@click.group(
    commands=[
        copy,
        save,
        keep,
        list_snapshots,
        drills,
        show,
        verify,
        fetch,
        restore,
        prune,
        rekey,
    ]
)
def snapshot() -> None:
    """
    Take and restore snapshots of etcd.

    The commands show, verify, fetch and restore take a snapshot in the store, or a
    snapshot file.
    """
