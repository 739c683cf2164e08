"""A node with its backups, and cases that are commands on it."""

from __future__ import annotations

import os
import re
import secrets
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import batched
from pathlib import Path
from typing import Any

import etcd3
from attrs import define, field, frozen
from undo import OPERATIONS, transaction

from growth_parts.frame import FACTOR, Case, CaseFailed, Options
from tests.harness.etcd.etcds import Etcds, Security
from tests.harness.etcd.lines import newest
from tests.harness.nodes.agents import Agent
from tests.harness.nodes.daemon import E2D, Daemon
from tests.harness.ports import free_ports
from tests.harness.stores.s3_server import CREDENTIALS, shared_s3
from tests.harness.watching import until

_QUIET = {"interval": "24h", "drill": {"enabled": False}, "retention": {"last": 10_000}}
"""The node takes no snapshots, drills or prunes of its own accord."""


_NAMES = re.compile(r"(?:^|; )(?!kill|wait)(e2d \w+ \w+|\w+)")
"""Finds the programs in a line of the shell, and e2d's commands."""


@frozen(kw_only=True)
class Setup:
    """How a site differs from a plain node whose directory store has a key file."""

    tls: bool = False
    s3: bool = False
    passphrase: bool = False
    agent: bool = False


@frozen
class Printed:
    """What a command wrote to both of its streams."""

    path: Path

    def has(self, pattern: str) -> bool:
        """Whether a regular expression matches somewhere."""
        return bool(re.search(pattern.encode(), self.path.read_bytes(), re.DOTALL))

    def __repr__(self) -> str:
        """Its beginning and its end."""
        text = " ".join(self.path.read_text(errors="replace").split())
        return text if len(text) < 600 else f"{text[:290]} ... {text[-290:]}"  # noqa: PLR2004 - a few lines


@define(eq=False)
class Site:
    """
    A daemon or an agent. Commands run in its directory.

    There, ``store`` is a directory store, and ``out`` is emptied before each command.
    ``config.yaml`` is the node's configuration. See `derive_all` for others.

    :param client: of ``etcd3``.
    :ivar facts: what the fields in the words of commands stand for.
    """

    node: Daemon
    client: Any
    size: int
    setup: Setup
    options: Options
    facts: dict[str, Any] = field(factory=dict)

    def servers(self) -> list[int]:
        """The node and its etcd. SeaweedFS does not count."""
        if isinstance(self.node, Agent):
            return [*self.node.remains(), self.node.member.process.pid]
        return self.node.remains()

    def configure(self, **snapshot: object) -> None:
        """Change keys below ``snapshot``."""
        self.node.configure(snapshot=self.node.keys.get("snapshot", {}) | snapshot)

    def new_secret(self, name: str) -> dict[str, str]:
        """Write a key or a passphrase, and return the setting that names it."""
        path = self.node.root / name
        path.touch(0o600)
        path.write_text(secrets.token_hex(32))
        return {"passphraseFile" if self.setup.passphrase else "keyFiles": str(path)}

    def derive_all(self) -> None:
        """Write configurations for the same store, and for a node that is down."""
        self._derive("down.yaml")
        few = {"last": 1, "hourly": 0, "daily": 0}
        self._derive("prune.yaml", retention=few)
        self._derive("rekey.yaml", retention=few, **self.new_secret("new-secret"))

    def _derive(self, name: str, **snapshot: object) -> None:
        (client,) = free_ports(1)
        keys, config = self.node.keys, self.node.config
        self.node.keys, self.node.config = dict(keys), self.node.root / name
        self.node.configure(
            dataDir=str(self.node.root / "none"), clientAddr=f"127.0.0.1:{client}"
        )
        self.configure(**snapshot)
        self.node.keys, self.node.config = keys, config

    def serve(self) -> None:
        """Start the node unless it runs, and wait until it is ready."""
        if not self.node.alive:
            self.node.serve(self.options.patience)

    def stop(self) -> None:
        """End the node if it runs."""
        self.node.stop()

    def put(self, pairs: Iterable[tuple[bytes, bytes]]) -> int:
        """Write keys in transactions, and return the last revision."""
        return self.send(map(transaction, batched(pairs, OPERATIONS, strict=False)))

    def send(self, transactions: Iterable[object]) -> int:
        """Make requests, several at once, and return the last revision."""
        with ThreadPoolExecutor(8) as pool:
            replies = pool.map(self.client.kvstub.Txn, transactions)
            return int(max(each.header.revision for each in replies))

    def settle(self) -> int:
        """Write a key, wait until the change log has it, and return its revision."""
        revision = self.put([(b"/mark", b"")])

        def is_logged(status: dict[str, Any]) -> bool:
            logged: int = status["snapshots"]["changes"].get("revision") or 0
            return logged >= revision

        until(
            "the change log has all writes",
            lambda: is_logged(self.node.status()),
            self.options.patience,
            0.2,
        )
        return revision

    def clear(self) -> None:
        """Empty ``out``, which is ``{target}`` as a store."""
        out = self.node.root / "out"
        shutil.rmtree(out, ignore_errors=True)
        out.mkdir()
        self.facts["target"] = f"file://{out}/"

    def e2d(self, words: str, code: int = 0) -> Printed:
        """Run a command of e2d."""
        program: Sequence[str] = E2D
        if self.options.profiles:
            self.options.profiles.mkdir(parents=True, exist_ok=True)
            path = self.options.profiles / re.sub(r"\W+", "-", words)
            program = (E2D[0], "-m", "cProfile", "-o", str(path), *E2D[1:])
        config = "" if " -c " in words else " -c config.yaml"
        return self.shell(f"exec {shlex.join(program)} {words}{config}", code)

    def shell(self, line: str, code: int = 0) -> Printed:
        """Run a line of the shell, which must end with this exit code."""
        printed = Printed(self.node.root / "printed")
        with printed.path.open("wb") as file:
            process = subprocess.Popen(
                ["sh", "-ec", line.format_map(self.facts)],
                cwd=self.node.root,
                env=self.node.environment(),
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        try:
            process.wait(self.options.patience)
        except subprocess.TimeoutExpired:
            raise CaseFailed(f"no end within {self.options.patience:g} s") from None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        if process.returncode != code:
            raise CaseFailed(f"exit code {process.returncode}: {printed!r}")
        return printed


def _node(stack: ExitStack, setup: Setup) -> tuple[Daemon, Security | None]:
    if setup.agent:
        quota = {"quota-backend-bytes": str(8 << 30)}
        etcds = stack.enter_context(closing(Etcds(newest(), setup.tls, settings=quota)))
        etcds.found(1)
        agent = Agent(etcds, etcds.nodes[0])
        return stack.enter_context(closing(agent)), etcds.security
    node = stack.enter_context(closing(Daemon(newest())))
    if not setup.tls:
        return node, None
    tls = Security.make(node.root)
    leaf = {"cert": str(tls.server.cert), "key": str(tls.server.key)}
    certs = {use: dict(leaf) for use in ("server", "peer", "client")}
    node.configure(caCert=str(tls.authority.ca), certs=certs)
    return node, tls


@contextmanager
def new_site(
    size: int, setup: Setup, options: Options, **snapshot: object
) -> Iterator[Site]:
    """A node that serves, with encrypted backups, and no keys yet."""
    with ExitStack() as stack:
        node, tls = _node(stack, setup)
        files = (tls.authority.ca, tls.root.key, tls.root.cert) if tls else ()
        client = stack.enter_context(etcd3.client("127.0.0.1", node.client, *files))
        node.config = node.root / "config.yaml"
        node.variables = {
            **CREDENTIALS,
            "ETCDCTL_ENDPOINTS": node.endpoint,
            "ETCDCTL_COMMAND_TIMEOUT": f"{options.patience}s",
            **{
                f"ETCDCTL_{name}": str(path)
                for name, path in zip(("CACERT", "KEY", "CERT"), files, strict=False)
            },
        }
        site = Site(node, client, size, setup, options)
        (node.root / "store").mkdir()
        site.configure(file=f"file://{node.root}/store/", encryption=True, **_QUIET)
        site.configure(compression="zstd", **site.new_secret("secret"))
        if not setup.passphrase:  # its signatures outlast the case that changes keys
            site.configure(signingKeyFile=site.new_secret("signing")["keyFiles"])
        if setup.s3:
            site.configure(file=f"s3://{shared_s3().bucket()}/", s3=shared_s3().keys())
        site.configure(**snapshot)
        site.derive_all()
        site.serve()
        yield site


def command(
    words: str,
    expected: str,
    peer: str = "",
    *,
    job: int = FACTOR,
    most: float = 10,
    prepare: Callable[[Site], object] | None = None,
    code: int = 0,
) -> Case[Site]:
    """
    A case that runs ``e2d``. All texts may have fields of `Site.facts`.

    :param expected: a regular expression for some of its output.
    :param peer: a line of the shell, or another command of e2d.
    """

    def run_peer(site: Site) -> Printed:
        other = peer.removeprefix("e2d ")
        return site.shell(peer) if other == peer else site.e2d(other)

    def before(site: Site) -> None:
        site.clear()
        if prepare:
            prepare(site)

    return Case(
        words,
        lambda site: site.e2d(words, code),
        lambda site, printed: printed.has(expected.format_map(site.facts)),
        job=job,
        peer=run_peer if peer else None,
        peer_name=", ".join(_NAMES.findall(peer)),
        most=most,
        prepare=before,
    )


def only(cases: Iterable[Case[Site]], pattern: str) -> list[Case[Site]]:
    """The cases in whose names a regular expression is found."""
    return [each for each in cases if re.search(pattern, each.name)]
