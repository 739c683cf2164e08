"""Nodes with the configuration of ``e2d init``, which run either side's code."""

from __future__ import annotations

import compileall
import http.client
import json
import shutil
import ssl
import subprocess
import traceback
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from cluster import ask
from continuous import WRITERS
from maintenance import LOAD, ROOT
from recovery import E2D
from start import PUT

from e2d.cli.init import files, settings
from simulation.certificates import trusting
from tests.harness.etcd.etcds import EtcdLine, Etcds
from tests.harness.nodes.agents import Agent
from tests.harness.nodes.daemon import Daemon
from tests.harness.nodes.releases import PREVIOUS, PREVIOUS_VERSION, old_source
from tests.harness.ports import free_ports
from tests.harness.stores.s3_server import CREDENTIALS, S3Server, shared_s3
from tests.harness.watching import until

OLD, NEW = SIDES = (PREVIOUS_VERSION, "this e2d")
PATIENCE = 180.0
CLIENT = "keep/client"
"""Where a node's root has a client's certificates."""

type Keys = Mapping[str, object]


@contextmanager
def surviving(what: str) -> Iterator[None]:
    """Print a failure and go on, so that the other parts get their figures."""
    try:
        yield
    except (Exception, SystemExit):  # noqa: BLE001 - it is printed
        print(f"{what} has failed:\n{traceback.format_exc()}", flush=True)


@cache
def program(side: str) -> tuple[str, ...]:
    """A side's command ``e2d``, with bytecode as after an installation."""
    source = old_source(PREVIOUS) if side == OLD else ROOT
    compileall.compile_dir(source / "e2d", quiet=2)
    python = ("env", f"PYTHONPATH={source}", E2D[0], "-P")
    where = [*python, "-c", "import e2d; print(*e2d.__path__)"]
    found = subprocess.check_output(where, text=True).strip()
    if found != str(source / "e2d"):
        raise SystemExit(f"{side} would run the code in {found}")
    return (*python, *E2D[1:])


def etcd_line() -> EtcdLine:
    """The etcd on PATH."""
    if (binary := shutil.which("etcd")) is None:
        raise SystemExit("there is no etcd on PATH: make bench finds one")
    return EtcdLine("on PATH", Path(binary).parent)


def in_bucket(bucket: str | None = None, endpoint: str | None = None) -> dict[str, Any]:
    """A store's settings; by default for a new bucket, without a proxy."""
    server = S3Server(endpoint or shared_s3().endpoint)
    return {"file": f"s3://{bucket or shared_s3().bucket()}/", "s3": server.keys()}


def plain_node(stack: ExitStack) -> Daemon:
    """A single node without TLS or backups."""
    return stack.enter_context(closing(Daemon(etcd_line(), unsafeNoFsync=None)))


def init_cluster(stack: ExitStack, size: int, snapshot: Keys) -> list[Daemon]:
    """The nodes of ``e2d init``, with ports and directories of their own."""
    peers = [f"127.0.0.1:{port}" for port in free_ports(size)]
    members = settings.members(",".join(peers) if size > 1 else None, None, None)
    text = settings.cluster_text(None, members, snapshot)
    secrets = files.cluster_secrets()
    nodes = [plain_node(stack) for _ in peers]
    for number, node in enumerate(nodes):
        # The other side may be a release that knows no permit for a new cluster.
        _adopt(node, text.replace("requireSnapshot: true", ""), secrets)
        node.configure(overrideName=f"n{number}", gossipAddr=peers[number])
    return nodes


def init_agent(stack: ExitStack, snapshot: Keys) -> Daemon:
    """The agent of ``e2d init --agent``, beside a new etcd with TLS."""
    etcds = stack.enter_context(closing(Etcds(etcd_line(), secure=True)))
    etcds.found(1)
    agent = stack.enter_context(closing(Agent(etcds, etcds.nodes[0])))
    tls = etcds.security
    assert tls is not None
    secrets = files.agent_secrets({}, "") | {
        f"{CLIENT}/ca.crt": tls.authority.ca.read_bytes(),
        f"{CLIENT}/client.crt": tls.root.cert.read_bytes(),
        f"{CLIENT}/client.key": tls.root.key.read_bytes(),
    }
    text = settings.agent_text(None, {"clientAddr": agent.endpoint}, snapshot)
    _adopt(agent, text, secrets)
    return agent


def _adopt(node: Daemon, text: str, secrets: Mapping[str, bytes]) -> None:
    files.write(node.root, text, secrets)
    node.config = node.root / "node/e2d.yaml"
    node.configure(**yaml.safe_load(text))


def start(node: Daemon, side: str) -> None:
    """Run a side's e2d, and return at once."""
    node.program, node.variables = program(side), CREDENTIALS
    node.configure(api={**node.keys["api"], "socket": str(node.root / "api.sock")})
    node.start()


def load(node: Daemon, *options: str) -> list[str]:
    """The command that writes to a node's etcd."""
    certs = f"-certs={node.root / CLIENT}"
    return [LOAD, WRITERS, certs, *options, f"https://{node.endpoint}"]


@cache
def tls_context(directory: Path) -> ssl.SSLContext:
    """A client's context, with the certificates in a directory."""
    context = trusting(directory / "ca.crt")
    context.load_cert_chain(directory / "client.crt", directory / "client.key")
    return context


def call(node: Daemon, path: str, body: str) -> dict[str, Any]:
    """Ask etcd's JSON gateway over TLS. The result is empty without an answer."""
    context = tls_context(node.root / CLIENT)
    connection = http.client.HTTPSConnection(node.endpoint, timeout=5, context=context)
    with closing(connection), suppress(OSError, ValueError, http.client.HTTPException):
        connection.request("POST", path, body)
        return dict(json.load(connection.getresponse()))
    return {}


def put(node: Daemon) -> int:
    """Try to write a key, and return its revision, or 0."""
    return int(call(node, "/v3/kv/put", PUT).get("header", {}).get("revision", 0))


def backups(node: Daemon, part: str) -> dict[str, Any]:
    """A part of the status of backups."""
    if not node.alive:
        raise SystemExit(f"e2d has ended:\n{node.tell()}")
    return (ask(node.api, "/status")[1].get("snapshots") or {}).get(part) or {}


def await_backups(nodes: list[Daemon], part: str, name: str, least: int = 1) -> None:
    """Wait until a number in that status is so large on one of the nodes."""

    def is_reached() -> bool:
        return any((backups(node, part).get(name) or 0) >= least for node in nodes)

    until(f"{part}.{name} is {least}", is_reached, PATIENCE, 0.5)


def await_logged(nodes: list[Daemon]) -> int:
    """Write a key, wait until the change log has it, and return its revision."""
    revision: int = until("etcd takes a write", lambda: put(nodes[0]), PATIENCE, 0.5)
    await_backups(nodes, "changes", "revision", revision)
    return revision
