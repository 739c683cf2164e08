"""Objects of Kubernetes, copied from real ones, and the deletes of many of them."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager

from attrs import evolve
from etcd3 import etcdrpc

from growth_parts import live
from growth_parts.frame import Options, Scene
from growth_parts.live import DELETED, GET
from growth_parts.sites import Setup, Site, command, new_site
from tests.packaging.tree import ROOT

KINDS = ("deployments", "replicasets", "pods", "secrets", "persistentvolumeclaims")
"""An application has one object of each. Each of the first three owns the next."""

_UID = re.compile(rb"[0-9a-f]{8}(?=(-[0-9a-f]{4}){3}-[0-9a-f]{12})")


def objects(count: int, fanout: int) -> Iterator[tuple[bytes, bytes]]:
    """Namespaces with applications. Every second one is in ``shop``."""
    recorded = json.loads((ROOT / "tests/fixtures/kubernetes-1.34.json").read_text())
    real = {k.split("/")[2]: b64decode(v) for k, v in recorded["before"].items()}

    def copy(kind: str, path: str, number: int) -> tuple[bytes, bytes]:
        value = _UID.sub(b"%08x" % number, real[kind])
        return f"/registry/{kind}/{path}".encode(), value

    applications = range(count // len(KINDS))
    spaces = [
        f"team{e * len(KINDS) // fanout}" if e % 2 else "shop" for e in applications
    ]
    for number, name in enumerate(dict.fromkeys(["kube-system", *spaces])):
        yield copy("namespaces", name, number)
    for number, name in enumerate(spaces):
        for kind in KINDS:
            yield copy(kind, f"{name}/web{number}", number)


def deletion(key: bytes) -> object:
    """The request that deletes one key, as an API server does."""
    request = etcdrpc.TxnRequest()
    request.success.add().request_delete_range.key = key
    return request


@contextmanager
def with_objects(size: int, options: Options) -> Iterator[Site]:
    """A tenth of the other Deployments and their pods are gone, and then ``shop``."""
    with new_site(size, Setup(), options) as site:
        pairs = dict(objects(size, options.fanout))
        site.put(pairs.items())
        live.save_and_compact(site)
        owned = re.compile(
            rb"/(deployments|replicasets|pods)/team\d+/web(\d*[02468])?1$"
        )
        others = [key for key in pairs if owned.search(key)]
        shop = [key for key in pairs if b"/shop/" in key]
        shop.append(b"/registry/namespaces/shop")
        site.send(map(deletion, others + shop))
        site.facts |= {"gone": len(others + shop), "shop": len(shop)}
        stored = [(key, pairs[key]) for key in shop if b"/pods/" not in key]
        site.facts |= {"stored": len(stored), "pairs": stored}
        site.facts["last"] = site.settle()
        yield site


def get_and_put(site: Site) -> None:
    """The peer of a restore of ``shop``, which has to write as well as read."""
    site.shell(GET)
    site.put(site.facts["pairs"])


UNDO = "e2d keys restore"

CASES = [
    command("keys history --kubernetes", UNDO, GET),
    command("keys history --kubernetes --json", "shop", GET),
    command("keys history --kubernetes -c down.yaml", UNDO, GET),
    command("keys history --namespace=shop --values", UNDO, GET),
    command("keys diff --kubernetes --revision={recent}", DELETED, GET),
    command("keys diff --kubernetes --revision={old} --values", DELETED, GET),
    command(
        "keys diff --namespace=shop --revision={old} --to={last} -c down.yaml",
        "{shop:,} deleted",
        GET,
    ),
    command(
        "keys restore --kubernetes --revision={old} --until={last} --dry-run",
        "back [1-9]",
        GET,
    ),
    evolve(
        command(
            "keys restore --namespace=shop --revision={recent} --yes",
            "back {stored:,} ",
        ),
        peer=get_and_put,
        peer_name="etcdctl, plain puts",
    ),
    command("keys restore --kubernetes --revision={old} --yes", "back [1-9]", GET),
    command("snapshot restore full --dry-run", "will restore", live.STATUS),
]

SCENES = [Scene("kubernetes", "objects", 10, 3_000, with_objects, CASES)]
