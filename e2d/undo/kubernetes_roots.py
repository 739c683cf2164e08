"""Finds the ``--etcd-prefix`` of each API server that uses an etcd."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from e2d.archive.errors import ArchiveError
from e2d.archive.rows import Selection, key_in
from e2d.cluster.etcd_keys import KUBERNETES_SUFFIX
from e2d.interfaces import IEtcdClient
from e2d.model import Revision
from e2d.model.changes import Change
from e2d.undo.kubernetes.keys import ROOTS
from e2d.undo.sources import Backups

_NAMESPACES = b"namespaces/"
MARKER = KUBERNETES_SUFFIX.removeprefix(b"/")
"""
The key, relative to a prefix, which shows that Kubernetes uses that prefix.

Each API server creates it (``pkg/controlplane/controller/systemnamespaces``).
"""

_MAX_PARTS = 10
_MAX_STEPS = 200
"""
The maximum number of steps in a search of etcd for the prefixes under which Kubernetes
stores objects. Each step examines one key, and short prefixes are tried first.
"""

_FEW_STEPS = 8
"""
The maximum number of steps in a search for Kubernetes' key prefix in etcd, if the
search starts below ``/``.

It is small because each step makes a range request, for which etcd counts all keys in
the range.
"""


async def is_root(client: IEtcdClient, root: bytes, at: Revision | None = None) -> bool:
    """
    Whether a Kubernetes API server stores its objects under a prefix.

    The prefix must have ``kube-system``, or be a usual prefix with any namespace.
    """
    if root in ROOTS:
        start = root + _NAMESPACES
        return bool((await client.page(start, start[:-1] + b"0", 1, at)).items)
    return bool((await client.page(root + MARKER, b"", 1, at)).items)


async def served_roots(
    client: IEtcdClient,
    at: Revision | None = None,
    top: bytes = b"/",
    steps: int = _MAX_STEPS,
) -> set[bytes]:
    """
    Search etcd for the key prefixes under which Kubernetes stores objects.

    Only one key of each prefix is read. The search then skips the rest by replacing the
    prefix's final slash with ``0``, the next byte.

    :param at: the revision to read; None for the current one.
    :param top: the prefix below which to search.
    :param steps: the maximum number of ranges to try.
    """
    roots = {root for root in (top, *ROOTS) if await is_root(client, root, at)}
    pending = deque([(top, top)])
    for _ in range(steps):
        if not pending:
            break
        parent, start = pending.popleft()
        for item in (await client.page(start, parent[:-1] + b"0", 1, at)).items:
            name, slash, _ = item.key.removeprefix(parent).partition(b"/")
            pending.append((parent, parent + name + (b"0" if slash else b"\0")))
            child = parent + name + slash
            if slash and await is_root(client, child, at):
                roots.add(child)
            elif slash:
                pending.append((child, child))
    return roots


async def roots_near(
    client: IEtcdClient, selection: Selection, at: Revision | None
) -> set[bytes]:
    """
    Find the Kubernetes ``--etcd-prefix``, such as ``/registry/``, below which the
    selected keys lie. If there is none, find such prefixes among the selected keys.

    :param at: the revision to read; None for the current one.
    """
    parts = selection.key.split(b"/")[:_MAX_PARTS]
    for count in range(len(parts) - 1, 0, -1):
        root = b"/".join(parts[:count]) + b"/"
        if root.startswith(b"/") and await is_root(client, root, at):
            return {root}
    top = selection.key.removesuffix(b"/") + b"/"
    if not (selection.is_prefix and top.startswith(b"/")):
        return set()
    steps = _MAX_STEPS if top == b"/" else _FEW_STEPS
    return set(filter(selection.has, await served_roots(client, at, top, steps)))


async def stored_roots(backups: Backups, generation: int | None) -> set[bytes]:
    """
    Find the key prefixes that Kubernetes API servers use (``--etcd-prefix``) in the
    newest backup. Raises the errors of `Backups`.

    :param generation: None to choose automatically.
    """
    roots: set[bytes] = set()

    def take(changes: Sequence[Change]) -> None:
        for key in (key_in(change.row) for change in changes):
            roots.update(root for root in ROOTS if key.startswith(root + _NAMESPACES))
            if key.endswith(KUBERNETES_SUFFIX) and not key.startswith(ROOTS):
                roots.add(key.removesuffix(MARKER))

    wanted = Selection(_NAMESPACES, is_prefix=True)
    try:
        point = await backups.ask(lambda stored: stored.newest(generation))
        await backups.read(await backups.fetcher.up_to(point), wanted, take)
    except ArchiveError:  # a damaged change log hides no root
        name = await backups.ask(lambda stored: stored.newest_snapshot())
        await backups.read(await backups.fetcher.named(str(name)), wanted, take)
    return roots
