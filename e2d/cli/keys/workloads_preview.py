"""Says what ``e2d keys restore`` does with pods and Jobs, and what must be stopped."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from e2d.advice import Command
from e2d.cli.key_access import word
from e2d.cli.keys.compared_keys import ComparedKeys
from e2d.cli.keys.undo_output import SHOWN, some_keys
from e2d.undo.kubernetes.derived import is_certain
from e2d.undo.kubernetes.writing import ObjectWriter
from e2d.undo.putting_back import MAX_NAMED_KEYS

START = (
    "When all is back and the old pods are gone, start kube-controller-manager and your"
    " operators again."
)


def stop_advice(writer: ObjectWriter) -> str:
    """The advice to stop the controllers; empty if they can keep running."""
    if (risk := writer.risk()) is None:
        return ""
    key, reason = risk
    return (
        "STOP kube-controller-manager on all nodes first, and your operators:"
        f" {word(key)} {reason}. In k3s, restart the servers with"
        " --disable-controller-manager."
    )


def workload_lines(compared: ComparedKeys, writer: ObjectWriter) -> Iterator[str]:
    """Yield the lines on what is left to Kubernetes, and on what is waited for."""
    order = writer.order
    objects = order.objects
    if compared.derived:
        yield (
            f"Leave to Kubernetes: {len(compared.derived):,} (pods, endpoints, and"
            " other objects that it derives)."
        )
    if keys := [key for key in compared.derived if not is_certain(objects, key)]:
        yield (
            "Of those, these belong to an operator or a pod, or cannot be read:"
            f" {some_keys(keys, SHOWN)}. If one is not created again, restore it by its"
            " key."
        )
    if order.guarded:
        yield (
            f"The deletion is still in progress. If it takes more objects (up to"
            f" {len(order.guarded):,}), they are put back too."
        )
    if late := [group.keys[0] for group in order.groups if group.is_late]:
        yield (
            f"Put back when their old pods have stopped: {some_keys(late, SHOWN)}."
            " Those that still exist may be DELETED until then."
        )


def finished_line(keys: list[bytes]) -> str:
    """The line on Jobs and pods that ended after the revision."""
    return (
        f"Finished since, and not run again: {some_keys(keys, MAX_NAMED_KEYS)}. A pod"
        " that exits with 0 when it is told to stop counts too: check the result."
    )


def workload_warnings(
    compared: ComparedKeys, writer: ObjectWriter, without: Callable[[list[bytes]], str]
) -> Iterator[str]:
    """
    Yield the warnings of work that may repeat, and of pods that stay.

    :param without: says how to leave some keys out.
    """
    order = writer.order
    objects = order.objects
    if finished := writer.finished():
        yield finished_line(finished)
    if keys := sorted(set(order.work).difference(finished)):
        yield (
            f"WARNING: unfinished work may run again:"
            f" {some_keys(keys, MAX_NAMED_KEYS)}. To leave it out,"
            f" {without(keys[:MAX_NAMED_KEYS])}"
        )
    back = sorted(key for key in order.written - objects.now.keys())
    if keys := [key for key in back if objects.place(key).resource == b"cronjobs"]:
        yield f"A scheduled run that is due starts at once: {some_keys(keys, SHOWN)}."
    if keys := [key for key in compared.derived if objects.was_orphan(key)]:
        yield (
            f"WARNING: the owner of {some_keys(keys)} was already deleted at this"
            " revision: to get it back, try an earlier one."
        )
    if keys := order.rivals():
        yield (
            "WARNING: newer pods use the claims of what comes back, so two may write to"
            f" one volume. Stop them first, unless it is meant to be shared:"
            f" {some_keys(keys, SHOWN)}."
        )
    if keys := order.forced()[:MAX_NAMED_KEYS]:
        commands = "".join(
            "\n  " + Command("kubectl delete pod", "-n", word(space), word(name)).line
            for _, space, name in map(objects.place, keys)
        )
        yield (
            f"WARNING: e2d replaces or deletes no pod that may run. First run{commands}"
            f"\nTo keep them, {without(keys)}"
        )
