"""What the tests of the chapter "Planned changes" share."""

from __future__ import annotations

import itertools
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress

import yaml

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.manual.news import merged
from tests.harness.manual.pages import Shell, shell_of
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.watching import until

_SYSTEMCTL = re.compile(r"(?:(.*) && )?systemctl (.*) e2d")


def root_shell(node: Node) -> Shell:
    """A shell on a node, in which ``systemctl`` acts as with the package's unit."""
    shell = shell_of(node)
    actions = {
        "start": [node.serve],
        "start --no-block": [node.start],
        "enable --now --no-block": [node.start],
        "stop": [node.stop],
        "disable --now": [node.stop],
        "restart": [node.stop, node.serve],
        "reload": [lambda: node.send(signal.SIGHUP)],
    }

    def run(line: str) -> subprocess.CompletedProcess[str]:
        if (match := _SYSTEMCTL.fullmatch(line)) is None:
            return shell(line)
        done = shell(match[1] or "true")
        for action in actions[match[2]] if done.returncode == 0 else ():
            action()
        return done

    return run


def edit(node: Node, block: str) -> None:
    """Add the keys of a block of YAML to a node's configuration."""
    node.configure(**merged(dict(node.keys), yaml.safe_load(block)))


@contextmanager
def writing_everywhere(cluster: Cluster, nodes: Sequence[Node]) -> Iterator[None]:
    """
    Keep writing through each node, whatever its port is. `Cluster.check` then expects
    all acknowledged writes. The longest time without any is printed.
    """
    times: list[float] = []
    written: dict[str, str] = {}
    over = threading.Event()

    def write(node: Node) -> None:
        with node.places.machine.entered():
            for number in itertools.count():
                if over.wait(0.05):
                    return
                key, value = f"scene/{node.name}/{number:06}", f"value {number}"
                gateway = Gateway(node.client, 1.0)
                with closing(gateway), suppress(GatewayError):
                    gateway.put(key, value)
                    written[key] = value
                    times.append(time.perf_counter())

    def await_write() -> None:
        before = len(times)
        until("a write is acknowledged", lambda: len(times) > before, FORMING)

    threads = [threading.Thread(target=write, args=(node,)) for node in nodes]
    for thread in threads:
        thread.start()
    try:
        await_write()
        yield
        await_write()
    finally:
        over.set()
        for thread in threads:
            thread.join()
    cluster.written.update(written)
    pause = max(later - at for at, later in itertools.pairwise(sorted(times)))
    print(f"{len(times)} writes; the longest pause was {pause:.2f} s")  # noqa: T201
