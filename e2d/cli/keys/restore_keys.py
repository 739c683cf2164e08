"""Carries out ``e2d keys restore``: the preview, the question and the writing."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from e2d.archive.rows import Selection
from e2d.cli.backups.options import KeyOptions, Wanted
from e2d.cli.backups.output import progress_bar
from e2d.cli.backups.session import Session
from e2d.cli.keys.compared_keys import ComparedKeys
from e2d.cli.keys.objects_preview import ObjectsPreview
from e2d.cli.keys.options import command_for
from e2d.cli.keys.repairs import Repair, refusal_in, repairs_for
from e2d.cli.keys.undo_output import (
    SHOWN,
    Addition,
    RestoreOutput,
    print_source,
    some_keys,
)
from e2d.cli.keys.whole_incident import whole_incident
from e2d.cli.keys.workloads_preview import finished_line
from e2d.cli.terminal import Failed, confirm_with_reactor, print_note
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.kubernetes.order import Order
from e2d.undo.kubernetes.writing import ObjectWriter
from e2d.undo.later_deletes import LaterDeletes
from e2d.undo.past import Past
from e2d.undo.putting_back import MAX_NAMED_KEYS, Fate, Tally, UndoPlan, Writer
from e2d.undo.temporary_files import UndoError

if TYPE_CHECKING:
    from e2d.cli.keys import documents


@frozen(kw_only=True)
class Restore:
    """One run of ``e2d keys restore``. The fields are the command's options."""

    selection: Selection
    wanted: int | datetime
    generation: int | None
    until: int | None
    back_to: int | None
    overwrite: bool
    dry_run: bool
    yes: bool
    path: str | None
    opening: KeyOptions
    as_json: bool

    async def run(self, session: Session) -> None:
        """
        Carry out ``e2d keys restore``: find the selected keys' past values, and put
        them back.
        """
        assert session.cluster is not None
        selection = await session.locate(self.selection, self.generation, self.wanted)
        is_cluster = isinstance(selection, Kubernetes) and not selection.namespaces
        until = self.until or (session.cluster.revision if is_cluster else None)
        compared = ComparedKeys(session, selection, replaces=self.overwrite)
        await compared.read(self.wanted, self.generation, until)
        past = compared.past
        print_source(past, self.wanted)
        _require_exact(past, overwrite=self.overwrite)
        if self.back_to is not None:
            compared = await compared.at(self.back_to, overwrite=self.overwrite)
        was_restored = max(session.cluster.generation, past.generation) > 1
        await evolve(
            self,
            selection=selection,
            wanted=past.revision,
            generation=past.generation if was_restored else None,
            until=until,
        ).carry_out(session, compared)

    def command(self, selection: Selection, *more: str, name: str = "restore") -> str:
        """
        Build an ``e2d keys`` command line for the keys in ``selection``, with the same
        revisions as this restore.

        :param more: further arguments to append.
        :param name: the subcommand. The default repeats this restore.
        """
        words = Wanted(self.wanted, self.generation).arguments
        if self.until:
            words += ["--until", str(self.until)]
        if name == "restore":
            if self.back_to:
                words += ["--back-to", str(self.back_to)]
            if self.overwrite:
                words.append("--overwrite")
        return command_for(selection, self.path, self.opening, name, *words, *more)

    def _exactly(self, revision: int, generation: int) -> Restore:
        return evolve(
            self,
            wanted=revision,
            generation=self.generation and generation,
            until=None,
            back_to=None,
            overwrite=True,
        )

    def _undo(self, before: int, generation: int) -> Restore:
        if self.until:  # a plain --overwrite would also undo changes to other keys
            return evolve(self, back_to=None if self.back_to else before)
        return self._exactly(before, generation)

    async def _plan(
        self,
        session: Session,
        compared: ComparedKeys,
        replacing: Restore,
        writer: Writer,
        later: LaterDeletes,
    ) -> tuple[UndoPlan, ObjectWriter | None, Addition[documents.Findings]]:
        assert session.cluster is not None
        objects = compared.comparison
        plan = UndoPlan(
            objects,
            self.overwrite or self.back_to is not None,
            undoes_marks=isinstance(self.selection, Kubernetes),
            spared=compared.spared,
            deleted_again=later,
        )
        if not isinstance(objects, Objects):
            return plan, None, Addition((), {})
        keys = (write.key for write in plan.writes(objects.cluster.key))
        written = list(filter(objects.cluster.place, keys))
        order = Order(objects, written, self.selection)
        plan = evolve(plan, objects=order.written)
        ordered = ObjectWriter(session.cluster, writer, order, later, print_note)
        await ordered.prepare(compared.past, session.backups)
        preview = ObjectsPreview(
            writer=ordered,
            compared=compared,
            objects=objects,
            plan=plan,
            written=written,
            overwrites=self.overwrite and not self.back_to,
            restoring=evolve(replacing, overwrite=False).command,
            again=self.command,
        )
        return (
            plan,
            ordered,
            preview.addition(await self._cut(session, compared, order)),
        )

    async def _cut(
        self, session: Session, compared: ComparedKeys, order: Order
    ) -> list[str]:
        """The warning that ``--until`` ends within an incident, if it does."""
        overdue = sorted(order.written.intersection(compared.overdue))
        selection = self.selection
        is_open = overdue or compared.later
        if not (is_open and self.until and isinstance(selection, Kubernetes)):
            return []

        def offer(verb: str, keys: Selection, arguments: list[str]) -> str:
            return command_for(keys, self.path, self.opening, verb, *arguments)

        lines = []
        if overdue:
            lines.append(
                "The incident went on after --until. These went with their namespace or"
                f" owner, and are put back too: {some_keys(overdue, SHOWN)}."
            )
        try:
            whole = await whole_incident(
                session, selection, compared.past, self.until, offer
            )
        except UndoError as error:
            return [*lines, f"Cannot check whether --until cuts an incident: {error}."]
        if whole and overdue and not compared.later:
            lines.append(f"The whole incident's command is\n  {whole}")
        elif whole:
            lines.append(
                f"WARNING: --until cuts an incident. To undo all of it, run\n  {whole}"
            )
        return lines

    async def carry_out(self, session: Session, compared: ComparedKeys) -> None:
        """Show the restore's preview, ask for confirmation, and write the keys."""
        assert session.cluster is not None
        selection = self.selection
        replacing = self._exactly(compared.past.revision, compared.past.generation)
        writer = Writer(session.clock, session.client, session.quota)
        seen = await session.client.revision()
        later = LaterDeletes(session.client, compared.comparison, seen, print_note)
        plan, ordered, more = await self._plan(
            session, compared, replacing, writer, later
        )
        tally, size = plan.preview()
        listing = "" if self.back_to else self.command(selection, name="diff")
        if compared.edited:
            present = self._exactly(
                session.cluster.revision, session.cluster.generation
            )
            more = evolve(more, lines=[*more.lines, *_edits(compared, plan, present)])
        output = RestoreOutput(
            compared.past, listing, as_json=self.as_json, more=more, until=self.until
        )
        repairs = partial(
            repairs_for,
            session.cluster,
            plan,
            compared.past,
            None if self.until or selection.excluded else selection.key,
            lambda prefix: replacing.command(Selection(prefix, is_prefix=True)),
        )
        output.repairs = await repairs(is_written=False)
        output.preview(
            tally, selection, existed=compared.existed, overwrite=plan.overwrite
        )
        if refusal := more.refusal or refusal_in(output.repairs):
            if self.dry_run and self.as_json:
                output.unchanged(tally, dry_run=True)
            raise Failed(refusal)
        if tally.writes:
            await session.quota.require(size)
        if self.dry_run or not tally.writes:
            output.unchanged(tally, dry_run=self.dry_run, again=self.command(selection))
            return
        if not self.yes:
            await _confirm(session, size, partial(repairs, is_written=False))
        if tally.counts[Fate.PUT_BACK]:
            await writer.retried(later.follow if self.yes else later.require)
        before = await session.client.revision()
        undo = self._undo(before, session.cluster.generation)
        output.begin(before, undo.command(selection))
        with _reporting_unfinished(output, writer, ordered, tally):
            notes = await _write(writer, ordered, plan, tally)
            # Clients may have written since the preview.
            output.repairs = await repairs(is_written=True)
        output.done(writer.done, *notes)
        output.require_finished(writer.done)


async def _confirm(
    session: Session, size_bytes: int, repairs: Callable[[], Awaitable[list[Repair]]]
) -> None:
    """Ask the operator, and repeat the checks, since the answer may take long."""
    confirm_with_reactor("Go on?")
    await session.quota.require(size_bytes)
    if refusal := refusal_in(await repairs()):
        raise Failed(refusal)


@contextmanager
def _reporting_unfinished(
    output: RestoreOutput, writer: Writer, ordered: ObjectWriter | None, tally: Tally
) -> Iterator[None]:
    """Report what the writing leaves undone, also after an error or Ctrl-C."""
    try:
        yield
    except BaseException:
        output.interrupted(writer.done, tally)
        raise
    finally:
        output.missing(ordered.missing() if ordered else [])


def _edits(compared: ComparedKeys, plan: UndoPlan, present: Restore) -> Iterator[str]:
    """
    Yield a warning if undoing a restore of keys with ``--back-to`` would discard edits
    made since that restore.

    Also yield commands that bring the edits back, which repeating the restore would not
    do.

    :param present: builds the commands that restore keys to their present values.
    """
    if keys := [old.key for old in plan.writes(b"") if old.key in compared.edited]:
        yield (
            f"Changed since that restore: {len(keys):,}. Running it again does not"
            " bring those changes back. If you need one, then also run"
        )
    for key in keys[:MAX_NAMED_KEYS]:
        yield "  " + present.command(Selection(key, is_prefix=False))


async def _write(
    writer: Writer, ordered: ObjectWriter | None, plan: UndoPlan, tally: Tally
) -> list[str]:
    """Write the keys; return lines on what has turned out since the preview."""
    with progress_bar("writing", tally.writes) as show:
        await writer.run(plan, show)
        if ordered is None:
            return []
        await ordered.write(show)
    known = set(ordered.finished())
    await ordered.finish()
    finished = [key for key in ordered.finished() if key not in known]
    return [finished_line(finished)] if finished else []


def _require_exact(past: Past, *, overwrite: bool) -> None:
    if overwrite and past.may_be_early:
        raise Failed(
            "--overwrite might also undo writes from before the time that you gave:"
            " find the revision with `e2d keys history`, and give --revision"
        )
