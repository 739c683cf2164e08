"""
Three untidy hosts, with nothing but the package and ``e2d init``.

``REBOOTS`` is the number of rounds in which all three reboot.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise
from urllib.parse import urlsplit

from e2d.model import Address
from e2d.rpc.channel import open_channel
from tests.debian.hosts import SHARED, DebianTestCase, package
from tests.debian.manual import follow
from tests.debian.untidy_hosts import NUMBERS, STORE, Proxy, UntidyHost, is_public
from tests.docs.pages import blocks
from tests.harness.machines.listeners import Listeners
from tests.harness.machines.tunnels import Tunnel
from tests.harness.packaging.environments import workshop
from tests.harness.snapshots.steady_writes import SteadyWriter, meanwhile
from tests.harness.stores.s3_server import CREDENTIALS, REGION, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long, scaled
from tests.packaging.tree import ROOT

ROUNDS = int(os.environ.get("REBOOTS", "10"))
PAUSE = 0.02
"""Seconds between two looks at the listeners."""

WORK = f"{SHARED}/untidy"
SECRETS = [f"{name}={value}" for name, value in CREDENTIALS.items() if "KEY" in name]


def printed(text: str, program: str) -> str:
    """The one command in a text of ``e2d init`` that has these words."""
    (line,) = re.findall(rf"(?m)^ {{5}}((?:\S.* )?{program}\b.*)", text)
    return line


def variables(text: str) -> str:
    """What a text of ``e2d init`` wants in ``/etc/e2d.conf``, with the secrets."""
    wanted = re.findall(r"(?m)^ {5}(\w+)=(\S+)$", text)
    return "".join(f"{name}={CREDENTIALS.get(name, value)}\n" for name, value in wanted)


@long
class ListenerTests(DebianTestCase):
    """The watch on the public address misses no kind of socket."""

    def test_kinds(self) -> None:
        """TCP and UDP count, in both families, and so do wildcards."""
        machine = self.network.public(1)
        self.network.add_private(machine)
        public = ["198.51.100.1", "2001:db8::1", "0.0.0.0", "::"]  # noqa: S104 - in a namespace
        listeners = Listeners(machine)
        for host in (*public, "10.77.0.1", "127.0.1.1", "::1"):
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            with (
                machine.entered(),
                socket.create_server((host, 7980), family=family),
                socket.socket(family, socket.SOCK_DGRAM) as udp,
            ):
                udp.bind((host, 7980))
                listeners.look()
        self.assertCountEqual(
            [(s.protocol, str(s.address)) for s in filter(is_public, listeners.ever)],
            [(protocol, host) for protocol in ("tcp", "udp") for host in public],
        )


@long
class UntidyTests(DebianTestCase):
    """Nothing listens on a public address, and the proxy is only asked for backups."""

    def setUp(self) -> None:
        """Make the machines, and watch them from before their first boot."""
        if reason := s3_missing():
            self.skipTest(reason)
        super().setUp()
        self.proxy = Proxy(self.network.public(254), shared_s3().endpoint)
        self.addCleanup(self.proxy.close)
        self.machines = [self.network.public(number) for number in NUMBERS]
        self.listeners = [Listeners(machine) for machine in self.machines]
        self.running: list[int] = []
        self.hosts: list[UntidyHost] = []
        self.addCleanup(self.destroy_hosts)
        self.journals = ROOT / "build/tests/untidy-journals.log"
        self.journals.parent.mkdir(exist_ok=True)
        self.journals.write_text("")

    def test_life(self) -> None:
        """Each step is a method below."""
        package()
        with meanwhile(self.look, PAUSE):
            self.form()
            self.connect()
            with self.writer.writing():
                self.cut_power()
                self.lose_disks()
                self.reboot_under_load()
        self.check_network()
        self.assertTrue(any("/changes/" in line for line in self.proxy.passed))
        for listeners in self.listeners:
            ports = {(found.protocol, found.port) for found in listeners.ever}
            self.assertLessEqual({("tcp", 2379), ("tcp", 2380), ("udp", 7980)}, ports)

    def form(self) -> None:
        """The commands that ``e2d init`` prints make a cluster, and reach it."""
        self.install()
        first = self.hosts[0]
        said = first.sh(
            f"mkdir {WORK}; cd {WORK}; export {' '.join(SECRETS)}\n"
            f"export AWS_ENDPOINT_URL=http://{STORE} AWS_REGION={REGION}\n"
            f"e2d init --peers db1,db2,db3 --store s3://{shared_s3().bucket()}/orders/"
        )
        self.start(WORK, said)
        first.sh(printed(said, "e2d status"))
        listed = first.sh(f"cd {WORK}/keep/client; {printed(said, 'etcdctl')}")
        self.assertEqual(listed.count(", started,"), 3)

    def connect(self) -> None:
        """Make a writer on a fourth machine, with the certificate in ``keep/``."""
        client = self.network.public(100)
        self.network.add_private(client)
        keys = workshop() / "untidy/keep/client"
        files = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}
        tls = {option: str(keys / file) for option, file in files.items()}
        addresses = {host.name: host.machine.host for host in self.hosts}
        self.tunnels, channels = [], []
        for member in self.members():
            url = urlsplit(member["clientURLs"][0])
            tunnel = Tunnel(Address(addresses[url.hostname], url.port), via=client)
            self.addCleanup(tunnel.close)
            self.tunnels.append(tunnel)
            channels.append(
                open_channel("127.0.0.1", tunnel.address.port, name=url.hostname, **tls)
            )
        self.writer = SteadyWriter(channels)

    def cut_power(self) -> None:
        """The same members come back, with every write."""
        members = self.members()
        self.on_all(UntidyHost.cut_power)
        self.on_all(UntidyHost.boot)
        self.wait_whole()
        self.assertEqual(self.members(), members)
        self.check_keys()

    def lose_disks(self) -> None:
        """New installations restore what was backed up, as ``keep/README`` says."""
        backed_up = len(self.writer.writes)
        self.hosts[0].sh(f"e2d wait --for backed-up --timeout {scaled(120):.0f}s")
        self.destroy_hosts()
        self.install()
        del self.writer.writes[backed_up:]
        self.start(f"{WORK}/keep", (workshop() / "untidy/keep/README").read_text())
        self.check_keys()

    def reboot_under_load(self) -> None:
        """Two members always run, none is replaced, and no write is lost."""
        members, earlier = self.members(), len(self.writer.writes)
        self.running.clear()
        for _ in range(ROUNDS):
            self.reboot_all()
        self.assertEqual(min(self.running), 2)
        self.assertEqual(self.members(), members)
        times = [write.answered for write in self.writer.writes[earlier:]]
        gap = max(after - before for before, after in pairwise(times))
        print(f"{3 * ROUNDS} reboots: {len(times)} writes, at most {gap:.1f} s apart")  # noqa: T201 - a figure
        self.check_keys()

    def reboot_all(self) -> None:
        """All run the manual's line at once. While one is off, the others serve."""
        (line,) = [text for text in blocks("reboots", "sh") if "systemctl reb" in text]
        command = f"systemd-run -u patch-night sh -c {shlex.quote(line.strip())}"
        self.on_all(lambda host: host.sh(command))
        waiting = list(self.hosts)
        while waiting:
            host, *_ = self.wait(
                "a reboot", lambda: [h for h in waiting if not h.is_on()]
            )
            host.remove_private()
            self.assertGreaterEqual(min(self.running), 2, "members stopped together")
            self.writer.next_write()
            host.boot()
            waiting.remove(host)
        self.wait_whole()

    def install(self) -> None:
        """Boot three hosts with new disks, and install the package."""
        for machine in self.machines:
            self.hosts.append(UntidyHost(self.network, machine, self.proxy))
        self.on_all(lambda host: follow(host, "Debian's own Python and etcd"))
        self.wait("the network is up", lambda: all(h.has_private for h in self.hosts))

    def start(self, directory: str, instructions: str) -> None:
        """Follow them, with the private network as late as after a boot."""
        for host in self.hosts:
            host.write("/etc/e2d.conf", variables(instructions))
            host.sh("chmod 600 /etc/e2d.conf")
            host.sh(f"cd {directory}; {printed(instructions, 'cp')}")
            host.delay_private()
            host.sh(printed(instructions, "systemctl"))
        self.wait_whole()

    def destroy_hosts(self) -> None:
        """Cut their power and remove their disks, but keep their journals."""
        with ExitStack() as stack, self.journals.open("a") as log:
            for host in self.hosts:
                stack.callback(host.destroy)
                if host.is_on():
                    log.write(host.attempt("journalctl -u e2d -u patch-night").out)
            self.on_all(UntidyHost.cut_power)
            self.hosts = []

    def on_all(self, step: Callable[[UntidyHost], object]) -> None:
        """Do something on all hosts at the same moment."""
        with ThreadPoolExecutor(len(NUMBERS)) as pool:
            list(pool.map(step, self.hosts))

    def look(self) -> None:
        """Record the listeners, and how many members have their client port open."""
        for listeners in self.listeners:
            listeners.look()
        ports = [{found.port for found in each.now} for each in self.listeners]
        self.running.append(sum(2379 in each for each in ports))

    def wait[T](self, what: str, condition: Callable[[], T]) -> T:
        """Wait for something, but fail as soon as the network is used wrongly."""

        def checked() -> T:
            self.check_network()
            return condition()

        return until(f"{what} (see {self.journals})", checked, scaled(240), poll=0.3)

    def wait_whole(self) -> None:
        """Wait until three voters serve."""
        self.wait(
            "all serve",
            lambda: all(
                h.unit("StatusText").startswith("serving:") for h in self.hosts
            ),
        )
        self.wait(
            "all vote",
            lambda: (
                [member.get("isLearner") for member in self.members()] == [None] * 3
            ),
        )

    def members(self) -> list[dict]:
        """The members, with their IDs and URLs."""
        return json.loads(self.hosts[0].sh("e2d etcdctl member list -w json"))[
            "members"
        ]

    def check_keys(self) -> None:
        """The cluster takes writes, and has each key that it acknowledged."""
        for tunnel in self.tunnels:
            tunnel.cut()  # TCP takes minutes to notice that a machine lost its power.
        self.writer.next_write()
        written = {write.key.decode() for write in self.writer.writes}
        for host in self.hosts:
            keys = host.sh("e2d etcdctl get --prefix --keys-only steady/").split()
            self.assertEqual(written - set(keys), set())
            self.assert_no_traceback(host)

    def check_network(self) -> None:
        """So far nothing has listened in public, or asked the proxy for a member."""
        public = [list(filter(is_public, each.ever)) for each in self.listeners]
        self.assertEqual(public, [[], [], []])
        self.assertEqual(self.proxy.refused, [])
