"""Scenes in which a running etcd has more and more keys."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from random import Random

from growth_parts.frame import Case, Options, Scene
from growth_parts.sites import Setup, Site, command, new_site, only
from tests.harness.ports import free_ports

GONE = b"/gone/"
"""Half of the keys are below it, and are deleted."""


def pairs(count: int, options: Options) -> Iterator[tuple[bytes, bytes]]:
    """Keys and values. A quarter of each value is random."""
    chance, size = Random(0), options.value_bytes
    for number in range(count):
        top = b"/kept/" if number % 2 else GONE
        key = b"%s%07d/%09d" % (top, number // 2 // options.fanout, number)
        yield key, chance.randbytes(size // 8).hex().encode().ljust(size, b".")


def save_and_compact(site: Site) -> None:
    """
    Give the present state two revisions: only the backups have ``{old}``, and etcd has
    ``{recent}``. ``plain.db`` is a snapshot by etcdctl, also in ``plain.db.zst``.
    ``{spare}`` and ``{peer}`` are for a second etcd.
    """
    site.settle()
    site.e2d("snapshot save --name=full")
    site.shell("etcdctl snapshot save plain.db; zstd -1 plain.db")
    site.facts["old"] = site.settle()
    site.facts["recent"] = recent = site.settle()
    client, site.facts["peer"] = free_ports(2)
    site.facts["spare"] = f"http://127.0.0.1:{client}"
    site.client.compact(recent, physical=True)


def delete(site: Site) -> None:
    """Make the mistake."""
    site.facts["mistake"] = site.client.delete_prefix(GONE).header.revision
    site.facts["last"] = site.settle()


def save_and_delete(site: Site) -> None:
    """Save the keys of `pairs`, and make the mistake."""
    save_and_compact(site)
    delete(site)
    key = next(pairs(1, site.options))[0].decode()
    site.facts |= {"key": key, "gone": (site.size + 1) // 2, "kept": site.size // 2}


@contextmanager
def with_keys(setup: Setup, size: int, options: Options) -> Iterator[Site]:
    """A node whose keys were written and saved, and then half of them deleted."""
    with new_site(size, setup, options) as site:
        site.put(pairs(size, options))
        save_and_delete(site)
        yield site


GET = "etcdctl get --prefix / --rev={recent}"
UNPACK = "zstd -d plain.db.zst -o out/db"
RESTORE = f"{UNPACK}; etcdutl snapshot restore out/db --data-dir=out/d"
START = (
    "etcd --data-dir=out/d --listen-peer-urls=http://127.0.0.1:{peer}"
    " --listen-client-urls={spare} --advertise-client-urls={spare} &"
    " ETCDCTL_ENDPOINTS={spare} etcdctl get / --dial-timeout=5m; kill $!; wait"
)
STATUS = f"{UNPACK}; etcdutl snapshot status out/db"
DRILL = f"{RESTORE}; {START}"
PUT_BACK = "keys restore --prefix=/gone/"
DELETED = "{gone:,} deleted, 0 changed"
LAST = "revision:? +{last}"
WAS = '"was": "'
VALUE = r"\.\.\."
MEMBER = "--member=n1 --initial-cluster=n1=http://127.0.0.1:2380"

ALL = [
    command("snapshot verify", LAST, STATUS),
    command("snapshot fetch --output=out/db", LAST, STATUS),
    command("snapshot copy --to={target}", LAST),
    command("keys top", "/kept/", "etcdctl get --prefix /"),
    command("keys diff --revision={recent}", DELETED, GET),
    command(
        "keys diff --revision={old}",
        DELETED,
        "e2d keys diff --revision={recent}",
        most=2,
    ),
    command("keys history --prefix=/", "{gone:,} keys", GET),
    command("status --full", "healthy|backups current", job=1),
    command("snapshot list", "full", job=1),
    command("snapshot show full", "stored sha256", job=1),
    command("snapshot keep full --for=forever", "full", job=1),
    command("snapshot verify plain.db", "whole", STATUS),
    command("snapshot verify --drill", LAST, DRILL),
    command("snapshot fetch --output=out/db --prefix=/kept/", " {kept} keys", RESTORE),
    command("snapshot fetch --output=out/db --exclude=/kept/ full", "out/db", RESTORE),
    command("snapshot copy full --to={target}", "copied snapshot", "cp -r store out"),
    command("snapshot restore --dry-run full", "will restore", STATUS),
    command("keys top --depth=2 --json", "/kept/0", "etcdctl get --prefix /"),
    command("keys get {key} --revision={recent}", VALUE, job=1),
    command("keys get {key} --revision={old}", VALUE, STATUS),
    command("keys diff {key} --revision={old}", "1 deleted", STATUS),
    command("keys diff --revision={recent} --values", DELETED, GET),
    command("keys diff --revision={recent} --values --json", WAS, GET),
    command("keys diff --revision={recent} --to={last}", DELETED, GET),
    command("keys diff --revision={old} --to={last} -c down.yaml", DELETED, GET),
    command("keys diff --revision={recent} --until={last}", "{gone:,} deleted", GET),
    command("keys history {key} --values", "was: ", STATUS),
    command("keys history --prefix=/ --since={mistake} --values", "was: ", GET),
    command("keys history --prefix=/ --since={mistake} --values --json", WAS, GET),
    command(
        "keys history --prefix=/ --since={mistake} --values -c down.yaml", "was: ", GET
    ),
    command("keys history --prefix=/ --limit=1000000 --json", "{last}", GET),
    command(
        f"{PUT_BACK} --revision={{recent}} --dry-run --json", "back {gone:,} ", GET
    ),
    command(
        f"{PUT_BACK} --revision={{recent}} --until={{mistake}} --yes",
        "back {gone:,} ",
        GET,
    ),
    command(
        f"{PUT_BACK} --revision={{recent}} --overwrite --yes",
        "back {gone:,} ",
        GET,
        prepare=delete,
    ),
    command("defrag --yes", "efragmented", "etcdctl defrag", prepare=delete),
    command(
        f"{PUT_BACK} --revision={{old}} --yes", "back {gone:,} ", DRILL, prepare=delete
    ),
    command(
        "snapshot save", "of revision", "etcdctl snapshot save out/db; zstd -1 out/db"
    ),
    command("snapshot restore full --yes", "estored", DRILL),
]
OF_AGENT = [
    *only(ALL, "status|top$|diff --revision=.old.$|prefix=/$"),
    command(f"snapshot restore --to-dir=out/d {MEMBER} --yes", "out/d", DRILL),
    *only(ALL, "old} --yes|save"),
]


def _scene(name: str, usual: int, setup: Setup, cases: list[Case[Site]]) -> Scene[Site]:
    return Scene(name, "keys", 10, usual, partial(with_keys, setup), cases)


SCENES = [
    _scene("keys", 30_000, Setup(), ALL),
    _scene(
        "keys, TLS",
        10_000,
        Setup(tls=True),
        only(ALL, "top$|diff .*recent}$|old} --yes|save"),
    ),
    _scene(
        "keys, S3",
        10_000,
        Setup(s3=True),
        only(ALL, "verify$|out/db$|copy --to|prefix=/$|save"),
    ),
    _scene(
        "keys, passphrase",
        10_000,
        Setup(passphrase=True),
        only(ALL, "verify$|prefix=/$|save"),
    ),
    _scene("keys, agent", 10_000, Setup(agent=True), OF_AGENT),
]
