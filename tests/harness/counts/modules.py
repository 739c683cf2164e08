"""
Counts the modules of real idle daemons.

Of a library, only the modules that e2d itself has imported are counted. Which others
these bring in depends on the library's version.
"""

import sys
from collections import Counter
from contextlib import closing

import yaml

from e2d.archive.names import PERMIT
from e2d.cli.init import files, settings
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import Daemon
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import scaled

SECONDS = scaled(120)

PROGRAM = """
import atexit, builtins, importlib, sys

asked = set()

def noting(load):
    def noted(name, *more, **named):
        members = more[2] if len(more) > 2 else ()
        is_own = sys._getframe(1).f_globals.get("__name__", "").startswith("e2d")
        if is_own and not isinstance(members, list):  # compiled code passes a list
            asked.update([name], (f"{name}.{member}" for member in members or ()))
        return load(name, *more, **named)
    return noted

@atexit.register
def list_modules():
    with open("modules", "w") as file:
        print(*asked.intersection(sys.modules), file=file)

builtins.__import__ = noting(builtins.__import__)
importlib.import_module = noting(importlib.import_module)
import e2d.__main__
"""


def count_modules() -> dict[str, Counter]:
    """Run a daemon with the defaults, and one with TLS, gossip and backups."""
    with closing(Daemon(newest())) as plain, closing(Daemon(newest())) as full:
        _configure_as_init(full)
        for node in plain, full:
            node.start(program=(sys.executable, "-c", PROGRAM, "run"))
        full.wait_status("the change log has begun", _has_log, SECONDS)
        return {
            "modules of a plain node": _modules_of(plain),
            "modules of a node from e2d init": _modules_of(full),
        }


def _configure_as_init(node: Daemon) -> None:
    (node.root / "store").mkdir()
    (node.root / "store" / PERMIT).write_text("{}")
    snapshot = {"file": f"file://{node.root}/store/"}
    text = settings.cluster_text(None, settings.members(None, None, 1), snapshot)
    files.write(node.root, text, files.cluster_secrets())
    node.config = node.root / "node/e2d.yaml"
    node.configure(**yaml.safe_load(text), gossipAddr=f"127.0.0.1:{free_ports(1)[0]}")


def _has_log(status) -> bool:
    return bool(((status["snapshots"] or {}).get("changes") or {}).get("revision"))


def _modules_of(node: Daemon) -> Counter:
    def has_scraped_etcd() -> bool:
        return "e2d_etcd_recent_leader_changes" in node.get("/metrics")[1]

    until("the daemon has scraped etcd", has_scraped_etcd, SECONDS, 1)
    node.stop()
    names = (node.root / "modules").read_text().split()
    return Counter(_library(name) for name in names if "._" not in name)


def _library(module: str) -> str:
    parts = module.split(".")
    if parts[0] in sys.stdlib_module_names:
        return "the standard library"
    return ".".join(parts[: 2 if parts[0] == "twisted" else 1])
