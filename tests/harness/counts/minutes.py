"""
Counts what three daemons do in a simulated idle minute, and in a busy one.

The real `node_tree` builds them, so a new service is counted without a change here.
That takes patches which are never undone: run `main` in a process of its own.
"""

import json
import os
import random
import secrets
import sys
from collections import Counter
from cProfile import Profile
from datetime import timedelta
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

import grpc

from twisted.internet.defer import Deferred
from twisted.logger import LogLevel, eventAsText, globalLogPublisher
from twisted.python.failure import Failure

import e2d
from e2d.api.service import ApiService
from e2d.archive.names import PERMIT
from e2d.cli.init import files, settings
from e2d.config import HostFacts, load
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import ShrinkingThreadPool
from e2d.tap.process import Process
from e2d.tap.settings import Settings
from e2d.tap.tree import node_tree
from simulation.etcd.world import EtcdWorld
from simulation.network.hosts import MemoryNetwork
from tests.harness.counts import fakes

HOSTS = ("192.0.2.1", "192.0.2.2", "192.0.2.3")
STORES = {"store": "s3://store/", "copy": "s3://copy/"}
SNAPSHOT = {"file": STORES["store"], "copy": {"file": STORES["copy"], "interval": "1m"}}
WRITES_PER_SECOND = 30

SETTLING_SECONDS = 150
"""By then an idle log is left alone, and a busy one is merged each minute."""

SUBJECTS = {
    "archive": "backups",
    "snapshots": "backups",
    "gossip": "gossip",
    "swim": "gossip",
}
"""By package. In one sum, the loops of three nodes would hide a rise in these."""

UNCOUNTED = {"<listcomp>", "<setcomp>", "<dictcomp>", "<genexpr>"}
"""Whether these are calls depends on the version of Python."""


def replace(path: str, new: object) -> None:
    """Replace a function or a class, also in e2d's modules that have imported it."""
    home, _, name = path.rpartition(".")
    old = getattr(import_module(home), name)
    for key, module in list(sys.modules.items()):
        if (key == home or key.startswith("e2d.")) and vars(module).get(name) is old:
            setattr(module, name, new)


def _run_at_once(_pool, on_result, function, *arguments, **named) -> None:
    try:
        outcome = True, function(*arguments, **named)
    except Exception:  # noqa: BLE001 - it is passed on
        outcome = False, Failure()
    on_result(*outcome)


def _stay_inside(event: str, _arguments: object) -> None:
    assert event not in {"socket.connect", "socket.sendto"}, "a fake is missing"


def _no_channel(*_arguments, **_named) -> None:
    """Stand in for gRPC, whose connections no audit hook sees."""
    raise AssertionError("a fake is missing")


class Cluster:
    """The nodes of ``e2d init`` under systemd, with a copy of their backups."""

    def __init__(self, directory: Path, seed: int) -> None:
        self.network = MemoryNetwork(seed)
        self.world = EtcdWorld(self.network.clock, random.Random(seed))
        self.buckets = {url: fakes.Bucket(url) for url in STORES.values()}
        self.buckets[STORES["store"]].content[PERMIT] = b"{}"
        self.requests = Counter()
        self.problems = []
        self._has_settled = False
        globalLogPublisher.addObserver(self._note)
        members = settings.members(",".join(HOSTS), None, None)
        text = settings.cluster_text(None, members, SNAPSHOT)
        keys = files.cluster_secrets()
        self._replace_machine(seed)
        for host in HOSTS:
            files.write(directory / host, text, keys)
            self._start(host, f"{text}overrideName: n{host[-1]}", directory / host)

    def _note(self, event) -> None:
        if event["log_level"] >= (
            LogLevel.warn if self._has_settled else LogLevel.error
        ):
            self.problems.append(eventAsText(event))

    def _replace_machine(self, seed: int) -> None:
        chance, clock = random.Random(seed), self.network.clock
        # The CA is valid from now on, and the log is merged by the time of day.
        today = wall_clock().replace(hour=0, minute=0, second=0, microsecond=0)
        replace(
            "e2d.support.machine.clock.wall_clock",
            lambda: today + timedelta(days=1, seconds=clock.seconds()),
        )
        secrets.token_bytes = chance.randbytes
        replace("random.SystemRandom", lambda: random.Random(chance.random()))
        replace("e2d.discovery.host.available_addresses", tuple)
        replace("e2d.tap.loop.offline_tools", lambda *_: fakes.Tools())
        replace("e2d.api.systemd.NotifySocket", lambda _address: len)
        ApiService.startService = lambda _self: None
        replace(
            "e2d.snapshots.stores.s3.store.open_s3_store",
            lambda url, *_, **__: self.buckets[url],
        )
        ShrinkingThreadPool.callInThreadWithCallback = _run_at_once
        os.environ.update(NOTIFY_SOCKET="simulated", WATCHDOG_USEC="120000000")
        os.fsync = os.fdatasync = lambda _descriptor: None
        half_full = (4096, 4096, *2 * (2**26, 2**25, 2**25), 0, 255)
        os.statvfs = lambda _path: os.statvfs_result(half_full)
        replace("e2d.support.machine.limits.process_usage", tuple)
        sys.addaudithook(_stay_inside)
        grpc.secure_channel = grpc.insecure_channel = _no_channel

    def _start(self, host: str, text: str, directory: Path) -> None:
        machine = self.world.add(host)
        machine.peer_url = f"https://{host}:2380"
        machine.client_url = f"https://{host}:2379"
        facts = HostFacts(host_ip=host)
        loaded = load(text, source="", host=facts, directory=str(directory / "node"))
        data_dir = loaded.configuration.data_dir
        peers = fakes.Peers(self.world, machine, self.requests)
        builder = import_module("e2d.etcd.building")
        builder.peers_of = lambda _configuration: lambda *_, **__: peers
        builder.EtcdClient = lambda *_, **__: peers.client([machine.client_url])
        builder.EtcdSupervisor = lambda *_, **__: fakes.Server(self.world, machine)
        builder.DataDirectory = lambda **_: fakes.Directory(machine.mount, data_dir)
        reactor = self.network.reactor(host)
        process = Process(
            reactor=reactor,
            settings=Settings(reactor, loaded),
            stop_with_failure=self.problems.append,
        )
        process.root.add(node_tree(process))
        process.root.startService()

    def run(self, seconds: int, rate: int) -> None:
        """Let time pass, while a client writes so often in each second."""
        client = self.world.client(HOSTS[0])
        for _ in range(seconds):
            for number in range(rate):
                Deferred.fromCoroutine(client.put(b"%d" % number, b"value", None))
            self.network.advance(1)
            assert not self.problems, "\n".join(self.problems)

    def minute(self, rate: int) -> Counter:
        """Settle, and count for a minute."""
        self.run(SETTLING_SECONDS, min(rate, 1))
        self._has_settled = True
        self.requests.clear()
        for bucket in self.buckets.values():
            bucket.calls.clear()
        with Profile(subcalls=False, builtins=False) as profile:
            self.run(60, rate)
        counts = _calls(profile)
        counts["requests to etcd"] = self.requests.total()
        for name, url in STORES.items():
            calls = self.buckets[url].calls
            assert "write" in calls or not rate, f"the {name} got no changes"
            counts[f"requests to the {name}"] = len(calls)
        return counts


def _calls(profile: Profile) -> Counter:
    """Only those of e2d's own functions: libraries differ by their versions."""
    counts, source = Counter(), Path(e2d.__file__).parent
    for entry in profile.getstats():
        if isinstance(entry.code, str):  # a function in C
            continue
        path = Path(entry.code.co_filename)
        if path.is_relative_to(source) and entry.code.co_name not in UNCOUNTED:
            package = path.relative_to(source).parts[0]
            counts[f"calls for {SUBJECTS.get(package, 'the rest')}"] += entry.callcount
    return counts


def main(seed: int = 1) -> None:
    """Print the counts as JSON."""
    with TemporaryDirectory() as directory:
        cluster = Cluster(Path(directory), seed)
        idle, busy = cluster.minute(0), cluster.minute(WRITES_PER_SECOND)
    json.dump({"an idle minute": idle, "a busy minute": busy}, sys.stdout)
