"""
e2d uses few private names of libraries, and works without each of them.

Any release of a library may change such a name. So a use needs a fallback, a test that
the name is there, a test of the fallback, and an entry in `GUARDED`. The tests for gRPC
are in `tests.integration.etcd.test_private_names`.
"""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from functools import cache
from importlib import import_module

from twisted.trial.unittest import SynchronousTestCase
from twisted.web.http import HTTPChannel

from e2d.api.http_server import BoundedChannel
from tests.api.channels import MALFORMED, ChannelTestCase
from tests.api.exchange import Connection
from tests.options import slow
from tests.packaging.tree import ROOT

GUARDED = {
    "e2d.api.http_server": {"_respondToBadRequestAndDisconnect"},
    "e2d.rpc.channel": {
        "_RPCState",
        "_SingleThreadedRendezvous",
        "_channel",
        "_consume_next_event",
        "_state",
    },
}

OWN = {
    "e2d.api.metrics": {"_total"},
    "e2d.cli.backups.cluster_reset": {"_DATA_DIR"},
    "e2d.cli.backups.restore_by_hand": {"_through"},
    "e2d.cli.backups.swapping": {"_DIR"},
    "e2d.cli.completion": {"_E2D_COMPLETE"},
    "e2d.cli.init.service_needs": {"_proxy"},
    "e2d.cli.keys.compared_keys": {"_compare"},
    "e2d.config.secret": {"_shown", "_text"},
    "e2d.e2db.coordination.leases": {"_keep_alive", "_renew"},
    "e2d.e2db.database": {"_state"},
    "e2d.e2db.tables.rows": {"_is_current"},
    "e2d.etcd.certs.ca_directory": {"_cert", "_key"},
    "e2d.etcd.client.session": {"_has_fresh_token", "_share_token", "_token_time"},
    "e2d.gossip.rejoin.peer_cache": {"_peers"},
    "e2d.snapshots.stores.s3.client": {"_at"},
    "e2d.snapshots.stores.wrappers": {"_upload"},
    "e2d.formats.histograms": {"_bucket", "_sum"},
    "e2d.status.limits": {"_bytes", "_certificate_seconds"},
    "e2d.support.machine.usage": {"_bytes", "_inodes"},
}
"""e2d's own names and suffixes, which the search cannot tell from a library's."""

STANDARD = {
    "_Hash",
    "_asdict",
    "_exit",
    "_fields",
    "_make",
    "_replace",
    "_thread",
    "_typeshed",
    "_value_",
}
"""Python documents these, or only type checkers see them."""

PRIVATE = re.compile(r"\b_[A-Za-z]\w*")


def references(node: ast.AST) -> Iterator[str]:
    """The imports, attributes of other objects, and names in strings in some code."""
    match node:
        case ast.Call(ast.Name("TypeVar" | "ParamSpec")):
            return
        case ast.Call(ast.Name("cast"), [_, value]):
            yield from references(value)
            return
        case ast.Attribute(ast.Name("self" | "cls") | ast.Call(ast.Name("super"))):
            return  # see `inherited`
        case ast.Attribute(_, name) | ast.alias(name) | ast.ImportFrom(str(name)):
            yield name
        case ast.keyword(str(name)) | ast.Constant(str(name)) if " " not in name:
            yield name
    for child in ast.iter_child_nodes(node):
        yield from references(child)


def mentioned(tree: ast.AST) -> set[str]:
    """The private names among the `references`."""
    return set(PRIVATE.findall(" ".join(references(tree)))) - STANDARD


@cache
def attributes_of(base: type) -> set[str]:
    """Those of a library's class, and those that its methods use."""
    if base.__module__.partition(".")[0] in {"e2d", *sys.stdlib_module_names}:
        return set()
    methods = filter(inspect.isfunction, vars(base).values())
    return set(vars(base)).union(*(each.__code__.co_names for each in methods))


def inherited(tree: ast.Module, namespace: dict[str, type]) -> set[str]:
    """The private names of libraries' classes that subclasses use or override."""
    found = set()
    for node in tree.body:
        if isinstance(node, ast.ClassDef):
            bases = getattr(namespace[node.name], "__mro__", ())[1:]
            if theirs := set().union(*map(attributes_of, bases)):
                found |= theirs.intersection(PRIVATE.findall(ast.unparse(node)))
    return found


class SearchTests(SynchronousTestCase):
    """Ruff sees only attributes, and only those without a ``noqa``."""

    @slow
    def test_all_are_guarded(self) -> None:
        """No module uses a private name that is not listed here."""
        found = {}
        for path in [*ROOT.glob("e2d/**/*.py"), *ROOT.glob("twisted/plugins/*.py")]:
            parts = path.relative_to(ROOT).with_suffix("").parts
            module = ".".join(parts).removesuffix(".__init__")
            tree = ast.parse(path.read_bytes())
            names = mentioned(tree) - OWN.get(module, set())
            if any(isinstance(node, ast.ClassDef) for node in tree.body):
                try:
                    names |= inherited(tree, vars(import_module(module)))
                except ModuleNotFoundError as error:
                    if error.name != "obstore":  # optional, and not in Debian
                        raise
            if names:
                found[module] = names
        self.assertEqual(found, GUARDED)

    def test_finds_each_kind(self) -> None:
        """The search sees modules, imported names, attributes, strings and keywords."""
        code = "import x._a; from x._b import _c; self._x._d; getattr(x, '_e'); x(_f=1)"
        found = mentioned(ast.parse(code))
        self.assertEqual(found, {"_a", "_b", "_c", "_d", "_e", "_f"})


class BadRequestTests(ChannelTestCase):
    """The method with which Twisted answers a malformed request."""

    name = "_respondToBadRequestAndDisconnect"

    def test_present(self) -> None:
        """Twisted calls e2d's override."""
        self.assertEqual(self.send(b"GET /\r\n").document, MALFORMED)

    def test_gone(self) -> None:
        """Without the override, Twisted refuses the request itself."""
        self.patch(BoundedChannel, self.name, getattr(HTTPChannel, self.name))
        connection = Connection(self.public).open()
        self.assertRegex(connection.send(b"GET /\r\n"), b"^HTTP/1.1 400 ")
        self.assertTrue(connection.transport.disconnecting)
