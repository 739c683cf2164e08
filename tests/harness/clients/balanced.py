"""
The site of the page "Connecting clients", in network namespaces, made of its blocks.

.. code-block:: text

   10.77.0.2    BIND for example.com, and HAProxy as etcd.example.com
   10.77.0.3    the clients, without a daemon
   10.77.0.15   and up: nodes with TLS

Note [A blocked write delays a removal]

Each etcd writes two streams to every other member. When a member loses power, nothing
closes them, and they fill their sockets' send buffers. The write that finds a buffer
full blocks for 5 s (``rafthttp.ConnWriteTimeout``), and closing TLS blocks for 5 s more
(``closeNotify`` in Go's ``crypto/tls``). That stream is then closed for good.

If the member is removed during those 10 s, ``Transport.RemovePeer`` waits for the write
in ``streamWriter.stop``. It holds the lock that ``Transport.Send`` needs, so this etcd
sends nothing to anybody (etcd 3.7.4, ``server/etcdserver/api/rafthttp``). If that lasts
long enough, ``/readyz`` fails on all nodes, and HAProxy refuses the clients' retries.

The time at which a buffer is full depends on the traffic, so no fixed delay is safe.
With these clients, the leader's streams block from about 5 to 25 s after the loss. That
is long before the default ``evictAfter``, but includes a removal with a short one.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import yaml
from attrs import define

from tests.docs.pages import blocks
from tests.harness.children import dying_with_parent
from tests.harness.machines.network import Machine, Network, namespaces_missing
from tests.harness.manual.pages import Reader, shell_at
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import FORMING, KEY, POLL, ClusterTestCase
from tests.harness.nodes.daemon import E2D
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = ["BALANCER", "BalancedCase"]

BALANCER = "etcd.example.com:2379"
PAGE = "connecting-clients"
_REFERENCE = "client-reference"
_USR = ROOT / "build/haproxy/usr"

_LARGE_BYTES = 1_000_000
"""More than a new stream's send buffer holds, and less than etcd allows a request."""

_TCP_RETRIES = 5
"""
TCP gives a silent machine up after 13 s, in place of 15 minutes (``tcp_retries2`` in
Linux's ``ip-sysctl.rst``). That closes the streams with too little traffic to block.
"""

_NAMED = """
include "{home}/dns.key";
options {{
    directory "{home}"; pid-file none; session-keyfile none;
    recursion no; dnssec-validation no; notify no;
}};
controls {{ }};
zone "example.com" {{ type primary; file "zone"; allow-update {{ key e2d; }}; }};
"""
_ZONE = """$TTL 5
@ SOA ns root 1 60 60 60 1
@ NS ns
ns A 10.77.0.2
etcd A 10.77.0.2
"""


@define(eq=False)
class _Resolving(Machine):
    """A machine whose programs see a ``resolv.conf`` of their own."""

    resolv_conf: str = ""

    def command(self, *words: str) -> tuple[str, ...]:
        mount = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
        private = ("unshare", "--mount", "sh", "-c", mount, self.resolv_conf)
        return super().command(*private, *words)


def _streams(writer: Node, reader: Node) -> list[str]:
    """The open connections on which one node's etcd writes its streams to another."""
    ends = f"sport = :{writer.peer} dst {reader.places.machine.host}"
    done = writer.run("ss", "-Htn", "state", "established", ends)
    assert done.code == 0, done
    return done.out.splitlines()


class BalancedCase(ClusterTestCase):
    """
    Has three nodes, which got the balancer's settings when they already served.

    :cvar evict_after: the nodes' ``evictAfter``; None for the default.
    :ivar home: the directory of the clients, with ``client.yaml`` and ``shop``.
    :ivar outside: their machine.
    """

    timeout = 1200
    evict_after: str | None = "5s"
    if not (_USR / "sbin/haproxy").exists():
        skip = "no HAProxy: run scripts/fetch haproxy"
    elif namespaces_missing():
        skip = namespaces_missing()

    def setUp(self) -> None:
        """Follow the page."""
        super().setUp()
        self.home = Path(self.mktemp()).absolute()
        self.home.mkdir()
        self.network = Network()
        self.addCleanup(self.network.close)
        (self.home / "resolv.conf").write_text("nameserver 10.77.0.2\n")
        self._server, self.outside = self._machine(2), self._machine(3)
        self.nodes = self.cluster(
            discovery={"type": "file", "file": self._at("nodes")},
            evictAfter=self.evict_after,
            membership={"keepSeat": "5s"},
        )
        self._install()
        self.start("named", self._server, "named", "-g", "-n1", "-c", "named.conf")
        first = [self._start_node(number) for number in (15, 16, 17)]
        self.await_members()

        settings = yaml.safe_load(self.block("yaml", "altNames"))
        self.nodes.keys |= settings
        for each in first:
            each.stop()
            each.configure(**settings)
            each.start()
            self.await_members()
        reader = Reader(self, PAGE)
        reader.blanks = {"10.0.2.": "10.77.0.", "/etc/e2d": str(self.home)}
        reader.type_next(shell_at(self.outside, self.home, self._variables()))
        self.start("haproxy", self._server, "haproxy", "-f", "haproxy.cfg")
        self.await_balancer()

    def block(self, language: str, word: str, page: str = PAGE) -> str:
        """The block of a page with this word, fitted to this site."""
        [text] = [each for each in blocks(page, language) if word in each]
        for theirs, ours in {
            "10.0.2.": "10.77.0.",
            "/usr/local/bin": str(self.home),
            "/etc/e2d": str(self.home),
            "/usr/bin/python3": sys.executable,
        }.items():
            text = text.replace(theirs, ours)
        return text

    def start(self, name: str, machine: Machine, *words: str) -> Callable[[], str]:
        """Run a program in `home` until the test ends; return what reads its output."""
        path = self.home / f"{name}.log"
        with path.open("ab") as log:
            process = subprocess.Popen(
                dying_with_parent(machine.command(*words)),
                cwd=self.home,
                env=self._variables(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

        def end() -> None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            if not self._passed:
                lines = [e for e in path.read_text().splitlines() if e != "ok"]
                print(f"=== {name}", *lines[-60:], sep="\n")  # noqa: T201

        self.addCleanup(end)
        return path.read_text

    def replace_all(self, after_each: Callable[[], None]) -> None:
        """Replace each member by a machine at a new address, each in another way."""
        old = self.nodes.leader_first()
        for number, remove in enumerate((self._retire, self._stop, self._cut), 18):
            leader = self.nodes.leader()
            node = leader if leader in old else old[0]
            old.remove(node)
            self._start_node(number)
            remove(node)
            self.await_members()
            self.await_balancer()
            after_each()

    def replace_early(self) -> None:
        """
        Cut a follower's power, and remove it just after a write to it has blocked.

        That gives the longest stall. etcdctl makes the removal, because the second at
        which e2d makes one cannot be chosen.
        """
        leader, lost, _ = self.nodes.leader_first()
        remove = f"member remove {lost.identity()[1]}"
        self._start_node(18)
        self._lose_power(lost, leader)
        until(
            "etcd no longer refuses the removal",
            lambda: "unhealthy cluster" not in self._etcdctl(leader.endpoint, remove),
            FORMING,
            POLL,
        )
        self.await_members()
        self.await_balancer()

    def await_members(self) -> None:
        """Until all running nodes vote, and their hooks have told DNS and the files."""
        nodes = self.nodes.running()
        self.nodes.await_voters(*(each.name for each in nodes))
        urls = ",".join(sorted(f"https://{each.endpoint}" for each in nodes)) + "\n"
        for path in (each.root / "endpoints" for each in nodes):
            until(
                f"{path} has {urls}",
                lambda path=path: path.exists() and path.read_text() == urls,  # type: ignore[misc]
                FORMING,
                POLL,
            )
        hosts = {each.places.machine.host for each in nodes}
        until(f"DNS has {hosts}", lambda: self._in_dns() == hosts, FORMING, 1.0)

    def await_balancer(self) -> None:
        """Until new connections through HAProxy reach every member, by its name."""
        ids = {int(each.identity()[1], 16) for each in self.nodes.running()}

        def all_reached() -> bool:
            printed = self._etcdctl(BALANCER, "get x -w json")
            ids.difference_update([each for each in ids if str(each) in printed])
            return not ids

        until("HAProxy uses every member", all_reached, FORMING, POLL)

    def _retire(self, node: Node) -> None:
        """An operator asks for it."""
        self._command(node, "member", "replace", node.name, "--yes")
        old = [each for each in self.nodes.running()[:-1] if each is not node]
        self.nodes.await_removal(node.name, old)
        until("the removed member is not ready", lambda: not node.ready())
        self._stop(node)

    def _stop(self, node: Node) -> None:
        """The machine shuts down."""
        node.stop()
        self.network.cut(node.places.machine)

    def _cut(self, node: Node) -> None:
        """
        The machine loses power, and e2d removes it when no write to it can be blocked.

        A pause stands in for the default ``evictAfter``. See Note [A blocked write
        delays a removal].
        """
        others = [each for each in self.nodes.running()[:-1] if each is not node]
        for each in others:
            self._command(each, "pause")
        self._lose_power(node, others[0])
        for each in others:
            with each.places.machine.entered():
                Path("/proc/sys/net/ipv4/tcp_retries2").write_text(str(_TCP_RETRIES))
        until(
            f"the streams to {node.name} are closed",
            lambda: not any(_streams(each, node) for each in others),
            FORMING,
            POLL,
        )
        for each in others:
            self._command(each, "resume")

    def _lose_power(self, node: Node, other: Node) -> None:
        """
        Leave a node's connections open, and fill one by a large write to another node.

        The write fails if it is forwarded to the lost node, as the leader.
        """
        self.network.cut(node.places.machine)
        node.crash()
        self._etcdctl(other.endpoint, "put large <large")

    def _command(self, node: Node, *words: str) -> None:
        done = node.e2d(*words)
        self.assertEqual(done.code, 0, done)

    def _etcdctl(self, endpoint: str, words: str) -> str:
        """What etcdctl prints on the clients' machine, whether it succeeds or not."""
        return shell_at(self.outside, self.home, self._variables())(
            "etcdctl --cacert shop/ca.crt --cert shop/client.crt --key shop/client.key"
            f" --endpoints https://{endpoint} {words}"
        ).stdout

    def _start_node(self, number: int) -> Node:
        machine = self._machine(number)
        places = Places(machine=machine, client=2379, peer=2380, gossip=7980)
        node = self.nodes.add(f"n{number}", places=places)
        node.api = 7981
        pki = shutil.copytree(self.home / "pki", node.root / "pki")
        [dns] = yaml.safe_load(self.block("yaml", "etcd-dns", _REFERENCE))["hooks"]
        write = [self._at("write-endpoints"), str(node.root / "endpoints")]
        node.configure(
            api=self.nodes.keys.get("api"),
            caCert=str(pki / "ca.crt"),
            caKey=str(pki / "ca.key"),
            etcd={"binary": self.nodes.line.binary("etcd")},  # its usual timeouts
            hooks=[dns, {**dns, "command": write}],
        )
        hosts = [each.places.machine.host for each in (*self.nodes.running(), node)]
        if len(hosts) < 3:
            hosts = [f"10.77.0.{each}" for each in (15, 16, 17)]
        (self.home / "nodes").write_text("\n".join(hosts))
        node.start()
        return node

    def _install(self) -> None:
        """Write the programs, the certificates and the configurations."""
        [libraries] = (_USR / "lib").glob("*-linux-gnu")
        programs = {
            path.name: f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {path} "$@"\n'
            for path in (*_USR.glob("sbin/*"), *_USR.glob("bin/*"))
            if path.name in {"haproxy", "named", "nsupdate", "dig"}
        }
        programs["etcd-dns"] = self.block("python3", "nsupdate", _REFERENCE)
        programs["write-endpoints"] = self.block("python3?", "os.replace", "hooks")
        for name, text in {
            **programs,
            "dns.key": f'key e2d {{ algorithm hmac-sha256; secret "{KEY}"; }};',
            "named.conf": _NAMED.format(home=self.home),
            "zone": _ZONE,
            "large": "x" * _LARGE_BYTES,
            "haproxy.cfg": self.block("text", "listen etcd"),
            "client.yaml": self.block("yaml", "shop/ca.crt"),
        }.items():
            (self.home / name).write_text(text)
            (self.home / name).chmod(0o700)
        for words in ("init", "generate client --out-dir shop --client-cn shop"):
            self._output_of(*E2D, "certs", *words.split(), "--cert-dir", "pki")
        self.nodes.variables["PATH"] = self._variables()["PATH"]

    def _variables(self) -> dict[str, str]:
        ours = (self.home, Path(sys.executable).parent, self.nodes.line.directory)
        return {
            "PATH": ":".join([*map(str, ours), "/usr/sbin:/usr/bin:/sbin:/bin"]),
            "HOME": str(self.home),
            "XDG_RUNTIME_DIR": str(self.home),
            "PYTHONPATH": str(ROOT),
        }

    def _output_of(self, *words: str) -> str:
        return subprocess.run(
            self.outside.command(*words),
            cwd=self.home,
            env=self._variables(),
            capture_output=True,
            text=True,
            timeout=scaled(60),
            check=True,
        ).stdout

    def _in_dns(self) -> set[str]:
        return set(self._output_of("dig", "+short", "members.etcd.example.com").split())

    def _machine(self, number: int) -> Machine:
        plain = self.network.machine(number)
        return _Resolving(
            plain.host, plain.own, plain.namespace, self._at("resolv.conf")
        )

    def _at(self, name: str) -> str:
        return str(self.home / name)
