"""
Machines on one network: namespaces on a bridge, with addresses and links of their own.

.. code-block:: text

   10.77.0.1        10.77.0.2        10.77.0.3, 10.77.0.103
    machine 1        machine 2        router 3 ---- machine 3, 10.88.3.2
        |                |                |
        '------------- bridge ------------'

Nothing of it is in the namespace of the tests, or is left when the network is closed or
the tests end, however they do. A machine behind a router is reached at the router's
first address, and what it sends comes from the second; it does not reach itself there.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from functools import cache
from itertools import count
from pathlib import Path

from attrs import define, field

from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = [
    "HERE",
    "Machine",
    "Network",
    "change_network",
    "in_namespace",
    "namespaces_missing",
    "translation_missing",
]

_NUMBERS = count(1)
_NFT = ROOT / "build/nft/usr"


@cache
def namespaces_missing() -> str | None:
    """Why tests of networks are skipped."""
    name = f"e2d-{os.getpid()}-try"
    try:
        _run("ip", "netns", "add", name)
    except FileNotFoundError:
        return "no network namespaces: ip is missing (iproute2)"
    except subprocess.CalledProcessError as error:
        return f"no network namespaces: {error.stderr.strip()}"
    _run("ip", "netns", "delete", name)
    return None


@cache
def translation_missing() -> str | None:
    """Why tests of translated addresses are skipped."""
    if namespaces_missing() is None and _nft() is None:
        return "no nft: run scripts/fetch nft"
    return namespaces_missing()


def _run(*command: str, stdin: str = "") -> None:
    subprocess.run(
        command,
        input=stdin,
        check=True,
        capture_output=True,
        text=True,
        timeout=scaled(30),
    )


def _nft() -> tuple[str, ...] | None:
    """The machine's own, or what scripts/fetch nft unpacked."""
    own = shutil.which("nft")
    if own is not None:
        return (own,)
    if not (_NFT / "sbin/nft").exists():
        return None
    libraries = ":".join(str(each) for each in (_NFT / "lib").glob("*-linux-gnu"))
    return ("env", f"LD_LIBRARY_PATH={libraries}", str(_NFT / "sbin/nft"))


@define(eq=False)
class Machine:
    """
    One machine.

    :param host: where others reach it.
    :param own: an address that it has.
    :param namespace: its name; None for the machine that runs the tests.
    """

    host: str
    own: str
    namespace: str | None = None

    def command(self, *words: str) -> tuple[str, ...]:
        """A command, to be run there."""
        if self.namespace is None:
            return words
        return ("nsenter", f"--net=/run/netns/{self.namespace}", *words)

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Open sockets there meanwhile; this thread only."""
        if self.namespace is None:
            yield
            return
        with in_namespace(Path("/run/netns", self.namespace)):
            yield


HERE = Machine("127.0.0.1", "127.0.0.1")


def change_network(machine: Machine, *commands: str) -> None:
    """Run commands of ``ip`` on a machine of a `Network`."""
    assert machine.namespace is not None
    for words in commands:
        _run(*machine.command("ip", *words.split()))


@contextlib.contextmanager
def in_namespace(path: Path) -> Iterator[None]:
    """Move this thread to a network namespace meanwhile."""
    with Path("/proc/thread-self/ns/net").open() as here:
        _enter(path)
        try:
            yield
        finally:
            os.setns(here, os.CLONE_NEWNET)


def _enter(path: Path) -> None:
    with path.open() as there:
        os.setns(there, os.CLONE_NEWNET)


_KEEPER = """
while read -r name; do set -- "$name" "$@"; done
for name; do
    while pids=$(ip netns pids "$name") && [ -n "$pids" ]; do
        kill -KILL $pids
        sleep 0.1
    done
    ip netns delete "$name"
done
"""
"""Is told of every namespace, and removes them, with all that runs there, as soon as
whoever tells has ended."""


@define(eq=False)
class Network:
    """A bridge, and whoever is added to it."""

    _prefix: str = field(factory=lambda: f"e2d-{os.getpid()}-{next(_NUMBERS)}")
    _names: set[str] = field(factory=set, init=False)
    _keeper: subprocess.Popen[str] = field(init=False)

    def __attrs_post_init__(self) -> None:
        # In a session of its own: what ends the tests does not end it.
        self._keeper = subprocess.Popen(
            ["sh", "-c", _KEEPER],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            text=True,
            start_new_session=True,
        )

    def machine(self, number: int) -> Machine:
        """One with a single address, whose last part is the number."""
        name = self._namespace(str(number))
        host = f"10.77.0.{number}"
        self._connect(name, host)
        return Machine(host, host, name)

    def machine_of_two(self, number: int) -> Machine:
        """One whose connections leave from another address, unless they are bound."""
        name = self._namespace(str(number))
        host = f"10.77.0.{number}"
        self._connect(name, host, f"10.77.0.{100 + number}")
        return Machine(host, host, name)

    def tap(self, number: int) -> Machine:
        """The place of one virtual machine, whose emulator finds ``tap0`` there."""
        self._ip(self._switch, "tuntap add tap0 mode tap")
        self._ip(self._switch, "link set tap0 master br0 up")
        host = f"10.77.0.{number}"
        return Machine(host, host, self._switch)

    def translated(self, number: int) -> Machine:
        """One behind a router, which translates its addresses."""
        router = self._namespace(f"router-{number}")
        outside, second = f"10.77.0.{number}", f"10.77.0.{100 + number}"
        self._connect(router, outside, second)
        name = self._namespace(str(number))
        own = f"10.88.{number}.2"
        self._ip(router, f"link add eth1 type veth peer name eth0 netns {name}")
        self._ip(router, f"address add 10.88.{number}.1/24 dev eth1")
        self._ip(router, "link set eth1 up")
        self._ip(name, f"address add {own}/24 dev eth0")
        self._ip(name, "link set eth0 up")
        self._ip(name, f"route add default via 10.88.{number}.1")
        within = Machine(outside, outside, router)
        with within.entered():
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        rules = _RULES.format(outside=outside, second=second, own=own)
        _run(*within.command(*(_nft() or ()), "-f", "-"), stdin=rules)
        return Machine(outside, own, name)

    def public(self, number: int) -> Machine:
        """
        One on a second bridge, at 198.51.100.NUMBER and 2001:db8::NUMBER.

        Its default routes lead to number 254 there, which forwards nothing. It lacks
        its address on the first bridge until `add_private`.
        """
        name = self._namespace(str(number))
        own, port = f"198.51.100.{number}", f"public{number}"
        self._ip(name, f"link add eth0 type veth peer name {port} netns {self._switch}")
        self._ip(self._switch, f"link set {port} master br1 up")
        self._ip(name, f"address add {own}/24 dev eth0")
        self._ip(name, f"address add 2001:db8::{number}/64 dev eth0 nodad")
        self._ip(name, "link set eth0 up")
        if number != 254:
            self._ip(name, "route add default via 198.51.100.254")
            self._ip(name, "route add default via 2001:db8::254")
        return Machine(f"10.77.0.{number}", own, name)

    def add_private(self, machine: Machine) -> None:
        """Give a `public` machine an interface with 10.77.0.NUMBER and fd77::NUMBER."""
        name, port = machine.namespace, _port(machine.host)
        assert name is not None
        number = int(machine.host.rpartition(".")[2])
        # Neighbours remember the hardware address, so it is the same each time.
        link = f"eth1 address 02:00:00:00:00:{number:02x}"
        self._ip(name, f"link add {link} type veth peer {port} netns {self._switch}")
        self._ip(self._switch, f"link set {port} master br0 up")
        self._ip(name, "link set eth1 up")
        self._ip(name, f"address add {machine.host}/24 dev eth1")
        self._ip(name, f"address add fd77::{number}/64 dev eth1")

    def remove_private(self, machine: Machine) -> None:
        """Take that interface away."""
        self._ip(self._switch, f"link delete {_port(machine.host)}")

    def cut(self, machine: Machine) -> None:
        """Carry nothing to a machine or from it; its own link stays up."""
        self._ip(self._switch, f"link set {_port(machine.host)} nomaster")

    def heal(self, machine: Machine) -> None:
        """Carry all again."""
        self._ip(self._switch, f"link set {_port(machine.host)} master br0")

    def firewall(self, machine: Machine, **rules: str) -> None:
        """Replace a machine's rules of nft, given by hook: ``input`` or ``output``."""
        assert machine.namespace is not None
        chains = "".join(
            f"chain {hook} {{ type filter hook {hook} priority 0; {rule}; }}\n"
            for hook, rule in rules.items()
        )
        script = f"flush ruleset\ntable inet firewall {{\n{chains}}}\n"
        _run(*machine.command(*(_nft() or ()), "-f", "-"), stdin=script)

    def unplug(self, machine: Machine) -> None:
        """Take its link away, and with it every route."""
        assert machine.namespace is not None
        self._ip(machine.namespace, "link set eth0 down")

    def plug(self, machine: Machine) -> None:
        """Give the link back."""
        assert machine.namespace is not None
        self._ip(machine.namespace, "link set eth0 up")

    def close(self) -> None:
        """End whatever runs there, and leave nothing."""
        self._keeper.communicate(timeout=scaled(30))

    @property
    def _switch(self) -> str:
        """The namespace of the bridges, which is made for the first machine."""
        name = f"{self._prefix}-switch"
        if name not in self._names:
            self._namespace("switch")
            for bridge in ("br0", "br1"):
                self._ip(name, f"link add {bridge} up type bridge")
        return name

    def _namespace(self, what: str) -> str:
        name = f"{self._prefix}-{what}"
        self._names.add(name)
        assert self._keeper.stdin is not None
        print(name, file=self._keeper.stdin, flush=True)
        _run("ip", "netns", "add", name)
        self._ip(name, "link set lo up")
        return name

    def _connect(self, name: str, host: str, *preferred: str) -> None:
        """
        Connect it to the bridge.

        :param preferred: another address, from which leaves whatever is not bound.
        """
        port = _port(host)
        self._ip(name, f"link add eth0 type veth peer name {port} netns {self._switch}")
        for address in (*preferred, host):
            self._ip(name, f"address add {address}/24 dev eth0")
        self._ip(name, "link set eth0 up")
        self._ip(self._switch, f"link set {port} master br0 up")

    def _ip(self, namespace: str, words: str) -> None:
        _run("ip", "-n", namespace, *words.split())


def _port(host: str) -> str:
    return f"port{host.rpartition('.')[2]}"


_RULES = """
table ip nat {{
  chain incoming {{
    type nat hook prerouting priority dstnat;
    ip daddr {outside} dnat to {own}
  }}
  chain outgoing {{
    type nat hook postrouting priority srcnat;
    oifname "eth0" snat to {second}
  }}
}}
"""
