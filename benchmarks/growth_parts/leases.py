"""A service registry: each key has its own lease, and is written again and again."""

from __future__ import annotations

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import batched

from etcd3 import etcdrpc
from undo import OPERATIONS

from growth_parts import live
from growth_parts.frame import Case, Options, Scene
from growth_parts.live import DELETED, DRILL, GET, LAST, PUT_BACK, STATUS
from growth_parts.sites import Setup, Site, command, new_site
from tests.harness.watching import get

ROUNDS = 5
TTL_SECONDS = 24 * 3600

_ASKED = re.compile(r'grpc_server_started_total\{grpc_method="LeaseTimeToLive".* (.+)')


def register(site: Site, rounds: int, *, leased: bool = True) -> None:
    """Write all keys, in rounds that the change log stores one by one."""
    keys = list(enumerate(live.pairs(site.size, site.options), 1))
    for _ in range(rounds):
        requests = []
        for batch in batched(keys, OPERATIONS, strict=False):
            requests.append(request := etcdrpc.TxnRequest())
            for lease, (key, value) in batch:
                put = request.success.add().request_put
                put.key, put.value, put.lease = key, value, lease if leased else 0
        site.send(requests)
        site.settle()


def questions(site: Site) -> float:
    """How often etcd was asked for the TTL of a lease."""
    return float(_ASKED.findall(get(site.node.client, "/metrics")[1])[0])


def register_and_count(site: Site) -> float:
    """Write all rounds, and return the number of questions about leases."""
    before = questions(site)
    register(site, ROUNDS)
    return questions(site) - before


@contextmanager
def with_leases(size: int, options: Options) -> Iterator[Site]:
    """Like `live.with_keys`, with a lease for each key."""
    with new_site(size, Setup(), options) as site:
        grants = (
            etcdrpc.LeaseGrantRequest(ID=number + 1, TTL=TTL_SECONDS)
            for number in range(size)
        )
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(site.client.leasestub.LeaseGrant, grants))
        register(site, 1)
        live.save_and_delete(site)
        yield site


CASES = [
    command("snapshot verify --drill", LAST, DRILL),
    command("snapshot fetch --output=out/db --prefix=/kept/", " {kept} keys", STATUS),
    command("keys diff --revision={old}", DELETED, GET),
    command("keys top", "/kept/", "etcdctl get --prefix /"),
    command(f"{PUT_BACK} --revision={{old}} --yes", "back {gone:,} ", GET),
    Case(
        f"the change log of {ROUNDS} puts on each lease",
        register_and_count,
        lambda site, asked: asked <= site.size,
        peer=partial(register, rounds=ROUNDS, leased=False),
        peer_name="without leases",
    ),
    command("snapshot restore full --yes", "estored", DRILL),
]

SCENES = [Scene("leases", "leases", 10, 2_000, with_leases, CASES)]
