"""
``e2d keys``: looks at the keys in etcd.

These commands do not need the daemon. They reach this node's etcd with the address,
the certificates and the login of the configuration.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, TypeVar

import click
from attrs import asdict

from e2d.cli.config import file_option, file_or_packaged, json_option, load_or_refuse
from e2d.cli.terminal import Failed, WrongUsage, print_json, run_with_reactor
from e2d.cli.text import format_size
from e2d.cluster.maintenance.prefixes import (
    PrefixCounter,
    Usage,
    escape_key,
    unescape_key,
)
from e2d.config import needs

if TYPE_CHECKING:
    from e2d.etcd.key_scan import Counted
    from e2d.interfaces import IDaemonReactor, IEtcdClient


_T = TypeVar("_T")


@click.group()
def keys() -> None:
    r"""
    Show which keys fill the database.

    In keys and prefixes, \xNN stands for any byte. A prefix can be passed to --prefix
    as it is printed.
    """


@keys.command()
@click.option("--prefix", default="", metavar="P", help="Only the keys below P.")
@click.option(
    "--depth",
    type=click.IntRange(min=1),
    metavar="N",
    help="Group by N parts after the prefix, each of which ends with a slash. "
    "Default: a prefix with most of the bytes is split further.",
)
@file_option
@json_option
def top(prefix: str, depth: int | None, path: str | None, *, as_json: bool) -> None:
    """
    Show the largest prefixes, and which have new keys.

    A size is that of the keys and their current values, without history. New keys were
    created in the last tenth of all revisions. This reads every key from this node's
    etcd in small requests. It works without quorum, and when the database is full.
    """
    below = _key_of("--prefix", prefix)
    counted = _with_etcd(
        path, lambda reactor, client: _count(reactor, client, below, depth)
    )
    if as_json:
        print_json(top_document(below, counted))
    else:
        click.echo("\n".join(top_lines(below, counted)))


async def _count(
    reactor: IDaemonReactor, client: IEtcdClient, prefix: bytes, depth: int | None
) -> Counted:
    from e2d.cli.snapshot_output import progress_bar
    from e2d.etcd.key_scan import KeyScan, count_keys

    show: Callable[[int], None] | None = None
    with ExitStack() as stack:

        def progress(done: int, total: int) -> None:
            nonlocal show
            if show is None:
                bar = progress_bar("reading", total, "{:,} keys".format)
                show = stack.enter_context(bar)
            show(done)

        scan = KeyScan(reactor, client, prefix)
        return await count_keys(scan, PrefixCounter(prefix, depth), progress)


def top_document(prefix: bytes, counted: Counted) -> dict[str, Any]:
    """The result of ``e2d keys top`` as JSON."""
    found = counted.top
    return {
        "prefix": escape_key(prefix),
        "depth": found.depth,
        "revision": counted.revision,
        "new_after_revision": counted.new_after,
        "largest": [
            {"prefix": escape_key(name), **asdict(usage)}
            for name, usage in found.largest
        ],
        "others": {
            "prefixes": found.prefixes - len(found.largest),
            **asdict(found.others),
        },
        "total": {"prefixes": found.prefixes, **asdict(found.total)},
    }


def top_lines(prefix: bytes, counted: Counted) -> Iterator[str]:
    """The result of ``e2d keys top`` as a table."""
    found = counted.top
    if not found.largest:
        yield f"no key begins with {_word(prefix)}" if prefix else "etcd has no keys"
        return
    yield f"{'SIZE':>9} {'KEYS':>10} {'NEW SIZE':>9} {'NEW KEYS':>10}  PREFIX"
    for name, usage in found.largest:
        yield _row(usage, _word(name))
    if found.prefixes > len(found.largest):
        yield _row(found.others, f"({found.prefixes - len(found.largest):,} more)")
    yield _row(found.total, "(total)")
    yield (
        f"Depth {found.depth}, at revision {counted.revision}. New keys were created"
        f" after revision {counted.new_after}."
    )


def _row(usage: Usage, label: str) -> str:
    return (
        f"{format_size(usage.size_bytes):>9} {usage.keys:>10,}"
        f" {format_size(usage.new_bytes):>9} {usage.new_keys:>10,}  {label}"
    )


def _word(key: bytes) -> str:
    """A key as it can be pasted into a shell."""
    return shlex.quote(escape_key(key))


def _key_of(option: str, text: str) -> bytes:
    try:
        return unescape_key(os.fsencode(text))
    except ValueError as error:
        raise WrongUsage(f"{option}: {error}") from None


def _with_etcd(
    path: str | None, work: Callable[[IDaemonReactor, IEtcdClient], Awaitable[_T]]
) -> _T:
    """Run a coroutine with a client of the etcd that a configuration file describes."""
    loaded = load_or_refuse(file_or_packaged(path), needs.OWN_ETCD)

    async def run(reactor: IDaemonReactor) -> _T:
        from e2d.interfaces import EtcdDenied, EtcdError, EtcdUnavailable
        from e2d.tap.backups import make_client
        from e2d.tap.threads import SnapshotThreads

        pool = SnapshotThreads(reactor)
        pool.threads.start()
        client = make_client(loaded.configuration, pool)
        try:
            return await work(reactor, client)
        except EtcdUnavailable as error:
            raise Failed(
                f"{error}; run e2d status, or give the daemon's configuration with -c"
            ) from None
        except EtcdDenied as error:
            raise Failed(
                f"{error}; set etcd.auth to a user who may read these keys"
            ) from None
        except EtcdError as error:
            raise Failed(str(error)) from None
        finally:
            await client.close()
            pool.stop()

    return run_with_reactor(run)
