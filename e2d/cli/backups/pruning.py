"""``e2d snapshot prune``: removes expired snapshots, or a replaced generation."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby
from typing import TYPE_CHECKING

import click
from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.advice.masking import masked_query
from e2d.archive.catalogue import Catalogue
from e2d.archive.cluster_choice import Histories
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.cli.backups.access import (
    make_fetcher,
    require_file,
    require_working_memory,
    with_store,
)
from e2d.cli.backups.options import KeyOptions, local_time, store_config_option
from e2d.cli.backups.output import progress_bar
from e2d.cli.config import json_option, load_or_refuse
from e2d.cli.options import path_option
from e2d.cli.terminal import (
    Failed,
    Unreachable,
    WrongUsage,
    confirm_with_reactor,
    echo,
    print_note,
    print_result,
    require_terminal,
    understood,
)
from e2d.config import needs
from e2d.interfaces import ISnapshotStore, ObjectMissing, StoreError
from e2d.model.recovery import OrderKind
from e2d.model.store import replaced_backups
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.outline import outline_of
from e2d.status.document import Status
from e2d.status.json_form import Document
from e2d.status.sentences import replaced_text
from e2d.status.text import format_count, format_size, printable

if TYPE_CHECKING:
    from e2d.archive.names import SnapshotName
    from e2d.config.configuration import Configuration
    from e2d.snapshots.writing.old_generations import Removal
    from e2d.snapshots.writing.pruning import Pruning
    from e2d.support.machine.threads import SnapshotThreads

_MAX_PRUNED = 10_000
"""The approximate limit on a cluster's snapshots that one ``prune`` removes."""

_FORKED = (
    "two clusters of lineage {} have written to the snapshot store side by side, so all"
    " their snapshots stay: choose one as `e2d explain E2D-H26` describes"
)
_UNASKED = (
    "e2d cannot check from here whether a restore is reading these backups right now"
)


@click.command()
@store_config_option
@click.option(
    "--generation",
    metavar="N",
    type=click.IntRange(1, 999_999),
    help="Remove all backups of this replaced generation, except kept snapshots.",
)
@path_option(
    "--key",
    "key_files",
    metavar="KEYFILE",
    multiple=True,
    help="With --generation: a key that decrypts the newest backup. Can be repeated.",
)
@click.option("--dry-run", is_flag=True, help="Only show what would be removed.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@json_option
def prune(
    config: str | None,
    generation: int | None,
    key_files: tuple[str, ...],
    **flags: bool,
) -> None:
    """
    Remove the snapshots that snapshot.retention does not keep.

    The rules apply to each cluster in the store separately. The daemon does the same
    for its own cluster after each snapshot. If a cluster and its clone have both
    written to the store, all their snapshots are kept.

    Each restore begins a generation, and the snapshots of the earlier ones stay.
    --generation removes them, and their change log, once the newest backup has been
    read and found whole.
    """
    if key_files and generation is None:
        raise WrongUsage("--key needs --generation")
    configuration = load_or_refuse(config, needs.PRUNE).configuration
    require_file(config, configuration)

    async def clear(pool: SnapshotThreads, store: ISnapshotStore) -> None:
        from e2d.cli.backups.agent import recognize_if_up
        from e2d.etcd.client.building import make_client

        if configuration.is_agent:
            client = make_client(configuration, pool)
            try:
                await recognize_if_up(client, store)
            finally:
                await client.close()
        run = _Run(config, configuration, pool, store, **flags)
        if generation is None:
            await run.remove_expired()
        else:
            await run.remove_generation(generation, key_files)

    with_store(configuration, clear)


@frozen
class _Run:
    """One run of the command, with its options."""

    _config: str | None
    _configuration: Configuration
    _pool: SnapshotThreads
    _store: ISnapshotStore
    _dry_run: bool
    _yes: bool
    _as_json: bool

    async def remove_expired(self) -> None:
        """Apply the retention to each cluster in the store."""
        from e2d.snapshots.writing.pruning import Pruning
        from e2d.snapshots.writing.retention import make_pruner

        outline = await outline_of(self._store)
        catalogue = await outline.catalogue()
        pruner = make_pruner(self._configuration, self._store, self._pool.run)
        forked = await _forked_lineages(self._store, catalogue)
        folders = (
            folder for folder in catalogue.folders if folder.lineage not in forked
        )
        newest = filter(None, map(catalogue.newest_in, folders))
        expired = [await pruner.expired(name, _MAX_PRUNED) for name in newest]
        due = sorted(name for batch in expired for name in batch.removed)
        if self._dry_run:
            self._preview(map(_snapshot_row, due))
            pruning = Pruning(removed=due)
        else:
            if due:
                self._confirm(_expired_subject(due))
            listed = [stored.name for stored in catalogue.snapshots]
            with progress_bar("removing", len(due)) as progress:
                pruning = await pruner.remove_with_note(due, listed, progress)
        pruning.errors += [error for batch in expired for error in batch.errors]
        pruning.errors += [StoreError(_FORKED.format(lineage)) for lineage in forked]
        pruning.is_finished = all(batch.is_finished for batch in expired)
        self._report(pruning, "", {})
        replaced = replaced_backups(
            catalogue.folder_bytes,
            catalogue.unmarked_folders,
            is_partial=not outline.is_whole,
        )
        if replaced and (self._dry_run or not due):  # else the sizes have changed
            print_note(replaced_text(replaced))

    async def remove_generation(self, number: int, key_files: tuple[str, ...]) -> None:
        """Remove a replaced generation's backups, if its successor can be restored."""
        from e2d.snapshots.writing import old_generations
        from e2d.snapshots.writing.pruning import Pruning
        from e2d.snapshots.writing.retention import make_pruner

        store = self._store
        has_asked = _require_no_restore(self._config, self._configuration)
        replacement = await old_generations.require_replaced(store, number)
        pruner = make_pruner(self._configuration, store, self._pool.run)
        removal = await old_generations.plan_removal(store, pruner, replacement)
        if removal.objects:
            await self._verify_newest(number, key_files)
        self._preview(_removal_lines(removal, self._configuration.snapshot.copy.file))
        pruning = Pruning(removed=list(removal.snapshots), is_finished=removal.is_all)
        if removal.objects and not has_asked:
            print_note(_UNASKED)
        if removal.objects and not self._dry_run:
            self._confirm(f"the backups of generation {number}")
            # The verification and the question may have taken long.
            _require_no_restore(self._config, self._configuration)
            again = await old_generations.require_replaced(store, number)
            if again.latest != replacement.latest:
                raise Failed("a new generation has begun meanwhile: try again")
            with _removing(removal) as progress:
                pruning = await old_generations.remove_generation(
                    store, pruner, removal, progress
                )
        log = format_count(len(removal.log), "object")
        self._report(pruning, f" and {log} of the change log", _document(removal))

    async def _verify_newest(self, number: int, key_files: tuple[str, ...]) -> None:
        """Read and check all that a restore of the newest state would need."""
        require_working_memory()
        opening = KeyOptions(files=key_files, unsigned=False)
        fetcher = await make_fetcher(
            self._configuration, opening, self._pool, self._store, only_to_open=True
        )
        try:
            backup, _point = await fetcher.choose_point(None)
            size = backup.manifest.snapshot_bytes if backup.manifest else 0
            with progress_bar("verifying the newest backup", size) as progress:
                await fetcher.verify(backup, progress)
        except (ArchiveError, ObjectMissing) as error:
            remedy = Advice("run ", Command("e2d snapshot save"), ", and try again")
            if isinstance(error, KeyMissing) and error.to_open:
                remedy = Advice("give its key with --key KEYFILE")
            raise Failed(
                f"generation {number} stays, because the newest backup cannot be"
                f" restored: {_fault_of(error)}; " + remedy
            ) from None
        if backup.warning:
            echo(backup.warning, err=True)

    def _preview(self, lines: Iterable[str]) -> None:
        for line in lines:
            echo(line, err=self._as_json or not self._dry_run)

    def _confirm(self, subject: str) -> None:
        if not self._yes:
            require_terminal(f"{subject} would be removed for good")
            confirm_with_reactor(f"Remove {subject} for good?")

    def _report(self, pruning: Pruning, also: str, details: Document) -> None:
        """Print what was removed, or would be; fail if a removal has failed."""
        if pruning.unnoted is not None:
            effect = "a cluster with a longer retention will miss these snapshots"
            echo(f"warning: {effect} (E2D-W58): {pruning.unnoted}", err=True)
        verb = "would remove" if self._dry_run else "removed"
        text = f"{verb} {format_count(len(pruning.removed), 'snapshot')}{also}"
        if pruning.problem is not None:
            raise click.ClickException(printable(f"{pruning.problem} ({text})"))
        if not pruning.is_finished:
            text += "; run the command again to remove more"
        versions = [name.version for name in pruning.removed]
        document = {"removed": versions, "finished": pruning.is_finished}
        if self._dry_run:
            document |= {"removed": [], "would_remove": versions}
        print_result(document | details, text, as_json=self._as_json)


@contextmanager
def _removing(removal: Removal) -> Iterator[Callable[[int], None]]:
    """Show the progress of a removal, and say how to go on if it is interrupted."""
    try:
        with progress_bar("removing", removal.objects) as progress:
            yield progress
    except BaseException:
        print_note("the generation may be partly removed; the same command goes on")
        raise


def _fault_of(error: ArchiveError | ObjectMissing) -> str:
    """What is wrong with a backup, without the advice that is meant for a restore."""
    if isinstance(error, KeyMissing):
        return error.reason
    if isinstance(error, ArchiveError):
        return error.fault or error.failure.reason
    return str(error)


def _require_no_restore(config: str | None, configuration: Configuration) -> bool:
    """
    Fail if this machine's node knows of a restore; return whether a node has answered.

    The store shows a restore only from its claim on, which follows the download.
    """
    from e2d.cli.daemon.access import configured_candidates
    from e2d.cli.daemon.finding import find_daemon

    data_dir = os.path.abspath(configuration.data_dir)
    candidates = configured_candidates(config, data_dir, configuration.api.socket)
    try:
        _path, sent = find_daemon(candidates, has_socket_option=False)
    except Unreachable:
        return False
    recovery = understood(Status, sent).recovery
    kinds = OrderKind.SNAPSHOT.value, OrderKind.SURVIVORS.value
    if recovery.order in kinds and recovery.problem is None:
        raise Failed(
            "a restore is under way, so all backups stay: see "
            + Advice(Command("e2d status"))
        )
    return not configuration.is_agent


def _snapshot_row(name: SnapshotName) -> str:
    return (
        f"{name.version}  {local_time(name.taken_at)}  generation"
        f" {name.folder.generation}, revision {name.revision}"
    )


def _expired_subject(due: Sequence[SnapshotName]) -> str:
    subject = format_count(len(due), "snapshot")
    clusters = len({name.folder for name in due})
    return f"{subject} of {clusters} clusters" if clusters > 1 else subject


def _removal_lines(removal: Removal, copy_url: str | None) -> Iterator[str]:
    """Describe what a generation's removal frees, what it costs, and what stays."""
    old = removal.replacement.old.generation
    latest = removal.replacement.latest.generation
    if states := removal.states:
        (first, first_at), (last, last_at) = states[0], states[-1]
        yield f"The newest backup is of generation {latest}, and is whole."
        yield (
            f"Generation {old} has {format_size(removal.stored_bytes)} to remove. Its"
            f" states from revision {first} ({local_time(first_at)}) to {last}"
            f" ({local_time(last_at)}) can then no longer be restored, compared or"
            " shown as history."
        )
        yield from _lacked_writes(removal, last)
    for mark in removal.kept:
        name = f" ({mark.name})" if mark.name else ""
        yield f"Snapshot {mark.snapshot.version}{name} stays, because it is kept."
    if copy_url and states:
        yield f"Nothing is removed from the copy, {masked_query(copy_url)}."


def _lacked_writes(removal: Removal, last: int) -> Iterator[str]:
    """Say which revisions up to ``last`` the latest generation was restored without."""
    old = f"generation {removal.replacement.old.generation}"
    latest = f"generation {removal.replacement.latest.generation}"
    inherited = removal.inherited
    if inherited is None:
        yield (
            f"WARNING: the store does not tell where {latest} got its data, so it may"
            " lack writes that only these backups have."
        )
    elif inherited == 0:
        yield f"WARNING: {latest} does not come from {old}, and has NONE of its writes."
    elif last == inherited + 1 and any(
        name.revision == inherited for name in removal.snapshots
    ):
        yield (
            f"The restored data lacks only revision {last}, which is normally e2d's"
            " record of the snapshot before it."
        )
    elif inherited < last:
        yield (
            f"WARNING: {latest} comes from revision {inherited}, and LACKS the writes"
            f" of the later revisions up to {last}."
        )


def _document(removal: Removal) -> Document:
    revisions = [revision for revision, _at in removal.states]
    return {
        "generation": removal.replacement.old.generation,
        "kept": [mark.snapshot.version for mark in removal.kept],
        "log_objects": len(removal.log),
        "bytes": removal.stored_bytes,
        "first_revision": min(revisions, default=None),
        "last_revision": max(revisions, default=None),
        "inherited_revision": removal.inherited,
    }


async def _forked_lineages(store: ISnapshotStore, catalogue: Catalogue) -> list[str]:
    forked = []
    for lineage, own in groupby(
        catalogue.snapshots, lambda stored: stored.name.folder.lineage
    ):
        contents = contents_of(store, evolve(catalogue, snapshots=tuple(own)))
        if await answer(Histories(contents).rivals):
            forked.append(lineage)
    return forked
