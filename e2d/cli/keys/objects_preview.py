"""Describes the affected Kubernetes objects in the preview of ``e2d keys restore``."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from e2d.advice import Command
from e2d.archive.rows import Selection
from e2d.cli.key_access import word
from e2d.cli.keys.compared_keys import ComparedKeys
from e2d.cli.keys.undo_output import SHOWN, Addition, some_keys
from e2d.cli.keys.workloads_preview import (
    START,
    stop_advice,
    workload_lines,
    workload_warnings,
)
from e2d.undo.kubernetes.keys import OPENSHIFT, VOLUMES, Kubernetes
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.kubernetes.references import Broken, Harm, References
from e2d.undo.kubernetes.routine import is_generated
from e2d.undo.kubernetes.writing import ObjectWriter
from e2d.undo.putting_back import MAX_NAMED_KEYS, Fate, UndoPlan

if TYPE_CHECKING:
    from e2d.cli.keys import documents

_REFUSAL = (
    "nothing was changed, because Kubernetes would erase the data of a volume: follow"
    " the first warning above"
)
_FORCED = "nothing was changed, because pods may still run: follow the warning above"
_HARMS = {
    Harm.RELEASED: "{keys} will be released, but keep its data, because {cause}.",
    Harm.DELETED: "Kubernetes will delete {keys}, because {cause}.",
    Harm.UNUSABLE: "{keys} will lack a namespace or CRD, because {cause}.",
    Harm.UNBOUND: "{keys} will have no volume, because {cause}. Check that the"
    " disk still exists.",
    Harm.ADDRESS_TAKEN: "{keys} has a cluster IP or node port that {other} has taken."
    " Recreate one of them afterwards.",
    Harm.LEFT_BEHIND: "{keys} belonged to {other}, and stays deleted.",
}
_RELEASE = re.compile(rb"(.*/sh\.helm\.release\.[^/]*\.v)([0-9]{1,9})")
"""The key of the Secret in which Helm keeps a release (``pkg/storage``)."""


@frozen(kw_only=True)
class ObjectsPreview:
    """
    Builds the Kubernetes part of the preview of ``e2d keys restore``: counts of objects
    by kind, and warnings.

    :param written: the etcd keys of the objects that the restore puts or deletes.
    :param overwrites: whether ``--overwrite`` was given, and could be left out.
    :param restoring: makes a command line to suggest, which restores the given keys and
        has no ``--until``.
    :param again: makes the user's command line again, for other keys or with more
        options.
    """

    _compared: ComparedKeys
    _objects: Objects
    _plan: UndoPlan
    _writer: ObjectWriter
    _written: list[bytes]
    _overwrites: bool
    _restoring: Callable[..., str]
    _again: Callable[..., str]

    def addition(self, cut: list[str]) -> Addition[documents.Findings]:
        """
        Build the Kubernetes part of a key restore's preview: counts by kind and
        warnings, as lines and as JSON fields, and any reason to refuse the restore.

        :param cut: the warnings that ``--until`` cuts an incident.
        """
        objects = self._objects
        put = {key: objects.then[key] for key in self._written if key in objects.then}
        counts = Counter(
            envelope.kind if envelope else word(objects.place(key).resource)
            for key, envelope in put.items()
        )
        kinds = dict(sorted(counts.items()))
        lines = ["By kind:"] if kinds else []
        lines += [f"{count:7,} {kind}" for kind, count in kinds.items()]
        if unread := sum(envelope is None for envelope in put.values()):
            lines.append(
                f"Encrypted or not understood: {unread:,}. These are"
                " not checked for pending deletions, or for their owners and volumes."
            )
        references = References(objects, self._written)
        erased = references.erased()
        warnings = [*self._volumes(erased), *self._references(references)]
        warnings += self._released()
        warnings += self._limitations()
        warnings += workload_warnings(self._compared, self._writer, self._without)
        warnings += cut
        lines += workload_lines(self._compared, self._writer)
        stop = stop_advice(self._writer)
        fields: documents.Findings = {
            "kinds": kinds,
            "not_understood": unread,
            "warnings": [*warnings, stop] if stop else warnings,
            "derived": len(self._compared.derived),
            "routine": self._compared.routine,
        }
        lines = "\n".join([*lines, *self._span(), *warnings]).splitlines()
        forced = _FORCED if self._writer.order.forced() else ""
        return Addition(
            lines,
            fields,
            _REFUSAL if erased else forced,
            first=stop,
            last=stop and START,
        )

    def _single(self, key: bytes) -> str:
        more = ["--overwrite"] if key in self._objects.now else []
        return "\n  " + self._restoring(Selection(key, is_prefix=False), *more)

    def _without(self, keys: list[bytes]) -> str:
        selection = self._compared.selection
        if not selection.is_prefix:
            return "do not restore this key."
        fewer = evolve(selection, excluded=(*selection.excluded, *keys))
        return f"instead run\n  {self._again(fewer)}"

    def _retaining(self, key: bytes) -> str:
        resource, _, name = self._objects.place(key)
        kind = resource.rpartition(b"/")[2].decode()
        policy = "deletion" if b"/" in resource else "persistentVolumeReclaim"
        patch = f'{{"spec":{{"{policy}Policy":"Retain"}}}}'
        words = (kind, word(name), "--type=merge", "-p", patch)
        return "\n  " + Command("kubectl patch", *words).line

    def _volumes(self, erased: list[bytes]) -> Iterator[str]:
        objects = self._objects
        written = set(self._written)
        if live := [key for key in erased if key not in written]:
            yield (
                f"WARNING: {some_keys(live)} would lose its claim, and ITS DATA WOULD"
                " BE ERASED. To keep the data, first run"
            ) + "".join(map(self._retaining, live[:MAX_NAMED_KEYS]))
        if put := [key for key in erased if key in written]:
            yield (
                f"WARNING: {some_keys(put)} would come back without its claim, and ITS"
                f" DATA WOULD BE ERASED. Restore the claim too, or {self._without(put)}"
            )
        fragile = {}
        for key in sorted(written.intersection(objects.then).difference(erased)):
            if objects.place(key).resource in VOLUMES:
                old = objects.then[key]
                if not (old and old.is_retained):
                    fragile[key] = old.erased_with if old else None
        if lost := [key for key in fragile if key not in objects.now]:
            bound = (objects.target(key, to) for key in lost if (to := fragile[key]))
            claims = sorted(written.intersection(bound))
            yield (
                f"WARNING: the data of {some_keys(lost, SHOWN)} was probably erased."
                f" Check that. If so, {self._without(lost + claims)}"
            )
        now = objects.now
        kept = [key for key in fragile if (new := now.get(key)) and new.is_retained]
        if kept:
            fix = "".join(map(self._retaining, kept[:MAX_NAMED_KEYS]))
            yield (
                f"WARNING: this undoes Retain on {some_keys(kept)}: afterwards run"
                + fix
            )

    def _released(self) -> Iterator[str]:
        objects = self._objects
        back = set(self._written).difference(objects.now)
        if keys := [
            key
            for key, volume in objects.now.items()
            if volume
            and (claim := volume.erased_with)
            and objects.target(key, claim) in back
        ]:
            yield (
                f"WARNING: the claim of {some_keys(keys, SHOWN)} is gone, so its data"
                " may already be erased. Check that afterwards."
            )

    def _span(self) -> Iterator[str]:
        compared = self._compared
        if compared.routine:
            yield (
                f"Leave out routine deletes: {compared.routine:,} (events, leases, and"
                " what a controller or the API server looks after)."
            )
        if keys := compared.released:
            yield f"Leave out volumes whose claim was already gone: {some_keys(keys)}."
        place = self._objects.place
        near = {b"", *(place(key).namespace for key in self._written)}
        later = [key for key in compared.later if place(key).namespace in near]
        keys = later if self._written else compared.later
        if keys:
            yield f"Leave out what was deleted after --until: {some_keys(keys)}."
        for prefix in compared.selection.excluded:
            if keys := [key for key in compared.excluded if key.startswith(prefix)]:
                yield f"Leave out by --exclude: {some_keys(keys, SHOWN)}."
        if keys := compared.changed:
            yield f"Leave what was only changed in the span: {some_keys(keys)}."
        changed = (key for key in compared.changed if place(key).namespace in near)
        if releases := list(filter(self._is_last_release, changed)):
            yield (
                "WARNING: Helm's record of a release was changed, and stays as it is."
                " After `helm uninstall --keep-history`, upgrades fail until you run"
            ) + "".join(map(self._single, releases[:MAX_NAMED_KEYS]))

    def _is_last_release(self, key: bytes) -> bool:
        if (match := _RELEASE.fullmatch(key)) is None:
            return False
        return b"%b%d" % (match[1], int(match[2]) + 1) not in self._objects.now

    def _references(self, references: References) -> Iterator[str]:
        groups: dict[tuple[int, bytes], dict[bytes, Broken]] = {}
        superseded = set()
        for broken in references.broken():
            if broken.harm is Harm.SUPERSEDED:
                superseded.add(broken.key)
                continue
            groups.setdefault((broken.harm.value, broken.other), {})[broken.key] = (
                broken
            )
        if superseded:
            yield (
                "Kubernetes will delete what the replaced or deleted objects control:"
                f" {some_keys(sorted(superseded))}."
            )
        for _, group in sorted(groups.items())[:MAX_NAMED_KEYS]:
            keys = list(group)
            first = group[keys[0]]
            other = word(first.other)
            message = _HARMS[first.harm].format(
                keys=some_keys(keys), other=other, cause=f"{other} {self._state(first)}"
            )
            yield f"WARNING: {message}{self._remedy(references, first, keys)}"
        if len(groups) > MAX_NAMED_KEYS:
            hidden = len(groups) - MAX_NAMED_KEYS
            yield f"WARNING: {hidden:,} more such warnings are not shown."

    def _state(self, broken: Broken) -> str:
        objects = self._objects
        if broken.is_by_write:
            verb = "replaced" if broken.other in objects.then else "deleted"
            return f"is {verb} by this restore"
        if broken.other not in objects.now:
            return "is gone"
        if (envelope := objects.now[broken.other]) and envelope.is_marked:
            return "stays Terminating"
        return "has another claim" if broken.harm is Harm.UNBOUND else "was recreated"

    def _remedy(self, references: References, broken: Broken, keys: list[bytes]) -> str:
        if broken.harm is Harm.ADDRESS_TAKEN:
            return ""
        if broken.harm is Harm.LEFT_BEHIND:
            return " To get it back, afterwards run" + "".join(
                map(self._single, keys[:MAX_NAMED_KEYS])
            )
        if broken.is_by_write:
            return (
                " To prevent that, leave out --overwrite." if self._overwrites else ""
            )
        needed = references.needed_for(broken.other)
        old = self._objects.then.get(broken.other)
        if not needed or (old and old.is_marked):
            return " That was so at this revision too: try an earlier one."
        first = "stop the controllers and operators, and first"
        when = "afterwards" if broken.harm is Harm.UNBOUND else first
        return f" To prevent that, {when} run" + "".join(map(self._single, needed))

    def _limitations(self) -> Iterator[str]:
        objects = self._objects
        selection = self._compared.selection
        left = [old.key for fate, old in self._plan.fates() if fate is Fate.CHANGED]
        others = {key for key in left if not objects.cluster.comes_with_namespace(key)}
        if replaced := sorted(objects.recreated & others - self._compared.spared):
            yield (
                f"WARNING: recreated objects stay as they are: {some_keys(replaced)}."
                " To see what bringing the old ones back would replace and delete,"
                " run\n  "
            ) + self._again(selection, "--overwrite")
        unread = {key for key, envelope in objects.now.items() if envelope is None}
        changed = [key for key in self._compared.changed if not _RELEASE.fullmatch(key)]
        if keys := sorted(unread.intersection(left + changed) - objects.recreated):
            yield (
                "WARNING: changed objects cannot be read, and may be marked for"
                f" deletion ({len(keys):,}, such as {word(keys[0])}). Only for one that"
                " kubectl shows with a deletionTimestamp, run"
            ) + "".join(map(self._single, keys[:SHOWN]))
        for key in selection.own_keys if isinstance(selection, Kubernetes) else ():
            envelope = objects.now.get(key)
            if envelope and envelope.is_marked and key not in self._written:
                yield f"WARNING: {word(key)} stays Terminating: give an earlier point."
        yield from self._unchecked(unread.difference(self._written))

    def _unchecked(self, unread: set[bytes]) -> Iterator[str]:
        objects = self._objects
        places = (
            objects.place(key)
            for key in self._written
            if key in objects.recreated or key not in objects.then
        )
        ending = {
            name if resource == b"namespaces" else namespace
            for resource, namespace, name in places
        }
        near = (key for key in unread if {b"", objects.place(key).namespace} & ending)
        if keys := sorted(near):
            yield (
                "Objects that cannot be read are not checked for an owner that this"
                f" restore deletes or replaces: {some_keys(keys)}."
            )
        volumes = sorted(
            key for key in unread if objects.place(key).resource in VOLUMES
        )
        if ending and volumes:
            yield (
                f"WARNING: cannot read {some_keys(volumes)}. If a volume loses its"
                " claim by this restore, ITS DATA IS ERASED, unless its policy is"
                " Retain."
            )
        accounts = objects.cluster.key + b"serviceaccounts/"
        replaced = objects.recreated.intersection(self._written)
        keys = sorted(key for key in replaced if objects.now[key] is None)
        # If others are left too, no earlier run has come to its end.
        others = replaced.difference(keys)
        is_first_run = not all(is_generated(objects.cluster, key) for key in others)
        if keys and self._overwrites and not is_first_run:
            yield (
                "WARNING: --overwrite replaces objects that cannot be read. They may"
                f" already be restored, and edited since: {some_keys(keys, SHOWN)}."
            )
        if keys := sorted(key for key in replaced if key.startswith(accounts)):
            yield (
                f"Tokens that were issued for the recreated {some_keys(keys)} stop"
                " working: restart any newer pods that use them."
            )
        if objects.cluster.key == OPENSHIFT and self._written:
            yield "WARNING: objects below /openshift.io/, like routes, need --prefix."
        values = (objects.past_value(key) or b"" for key in self._written)
        if any(value.startswith(b"k8s:enc:") for value in values):
            yield (
                "The API server must still have the encryption key that it used then."
                " One object that it cannot decrypt makes lists of that kind fail."
            )
