"""Carries out ``e2d keys diff``: compares a past state with now, or with another."""

from __future__ import annotations

import sys
from datetime import datetime

from attrs import frozen

from e2d.archive.refusals import NotRestorable
from e2d.archive.rows import Selection
from e2d.cli.backups.options import KeyOptions, Wanted
from e2d.cli.backups.output import progress_bar
from e2d.cli.backups.session import Session
from e2d.cli.keys.compared_keys import ComparedKeys
from e2d.cli.keys.diff_output import is_long, print_diff, print_diff_as_json
from e2d.cli.keys.options import command_for
from e2d.cli.keys.undo_output import print_source
from e2d.cli.terminal import Failed, WrongUsage, print_next
from e2d.undo.comparison import Comparison, Kind, PastStates
from e2d.undo.kubernetes.keys import ROOTS, Kubernetes
from e2d.undo.narrowing import narrowest
from e2d.undo.past import Past


@frozen(kw_only=True)
class Diff:
    """One run of ``e2d keys diff``. The fields are the command's options."""

    selection: Selection
    wanted: int | datetime
    generation: int | None
    until: int | None
    to: int | datetime | None
    values: bool
    path: str | None
    opening: KeyOptions
    as_json: bool

    async def run(self, session: Session) -> None:
        """Compare the keys, and print the differences and the command to undo them."""
        keys = await session.locate(self.selection, self.generation, self.wanted)
        if self.to is None:
            compared = ComparedKeys(session, keys, looks_around=False)
            await compared.read(self.wanted, self.generation, self.until)
            comparison, past, to = compared.comparison, compared.past, None
            print_source(past, self.wanted)
        else:
            comparison, past, to = await self._between(session, keys, self.to)
        if self.as_json:
            print_diff_as_json(comparison, past, to, values=self.values)
            return
        sums_up = sys.stdout.isatty() and is_long(comparison)
        below = keys.key if sums_up else None
        found = print_diff(comparison, past, to, values=self.values, sum_below=below)
        if deleted := found[Kind.DELETED].bounds:
            self._offer_restore(narrowest(keys, deleted), past, to)
        elif sums_up and not to and (changed := found[Kind.CHANGED].bounds):
            self._offer_overwrite(narrowest(keys, changed), past, comparison)

    async def _between(
        self, session: Session, keys: Selection, to: int | datetime
    ) -> tuple[Comparison, Past, Past]:
        """Compare two past states; also return where each was read."""
        states = PastStates(progress_bar)
        try:
            later = await session.read_past(keys, to, self.generation, states)
        except NotRestorable as refusal:  # its advice would replace the other moment
            raise Failed(f"--to: {refusal.reason}") from None
        states.as_present()
        past = await session.read_past(keys, self.wanted, self.generation, states)
        if (later.generation, later.revision) < (past.generation, past.revision):
            raise WrongUsage(f"--to is {later.title}, which is before {past.title}")
        for key in keys.own_keys if isinstance(keys, Kubernetes) else ():
            namespace = states.difference(key)
            if namespace.was is None and namespace.now is None:
                name = key.rpartition(b"/")[2].decode()
                raise Failed(f"no namespace {name} was found at either moment")
        if keys.excluded or isinstance(keys, Kubernetes):
            states.keep(keys.has)
        print_source(past, self.wanted)
        print_source(later, to)
        return states, past, later

    def _offer_restore(self, keys: Selection, past: Past, to: Past | None) -> None:
        wanted = self._exactly(past) if to else Wanted(self.wanted, self.generation)
        words = wanted.arguments
        if to is not None and to.generation != past.generation:  # too far for --until
            self._offer("see which of them are missing now", keys, "diff", *words)
            return
        if until := (to.revision if to else self.until):
            words += ["--until", str(until)]
        purpose = "put the deleted keys back, after a preview"
        self._offer(purpose, keys, "restore", *words)

    def _offer_overwrite(self, keys: Selection, past: Past, found: Comparison) -> None:
        """
        Offer to undo changes, if that deletes no key and rolls no Kubernetes back.

        Without a delete, a long diff may well be the ordinary work of clients.
        """
        is_kubernetes = isinstance(keys, Kubernetes) or any(
            keys.has(root) or keys.key.startswith(root) for root in ROOTS
        )
        added = (new.key for new in found.differences(Kind.ADDED))
        if not (self.until or is_kubernetes or any(map(keys.has, added))):
            words = [*self._exactly(past).arguments, "--overwrite"]
            self._offer("undo the changes, after a preview", keys, "restore", *words)

    def _exactly(self, past: Past) -> Wanted:
        """A past state by its revision, which may repeat after a restore."""
        was_restored = past.generation > 1 or not past.is_own
        return Wanted(past.revision, past.generation if was_restored else None)

    def _offer(self, purpose: str, keys: Selection, *words: str) -> None:
        print_next(purpose, command_for(keys, self.path, self.opening, *words))
