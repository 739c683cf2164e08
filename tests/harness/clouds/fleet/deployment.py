"""The applied module, its group, and a client that has only the module's outputs."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from e2d.rpc.channel import open_channel
from tests.harness.clouds.aws import now
from tests.harness.clouds.fleet.account import Account
from tests.harness.clouds.fleet.group import Group, GroupInstance
from tests.harness.clouds.opentofu import TOFU, Tofu, make_subnets, publish_image
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.packaging.bundle import HOST, dist_file
from tests.harness.packaging.environments import must, run, workshop
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

SIZE = 3


def fleet_missing() -> str | None:
    """Why no fleet can run here."""
    tools = ("mmdebstrap", "systemd-nspawn")
    if os.geteuid() != 0 or not all(map(shutil.which, tools)):
        return "needs root, mmdebstrap and systemd-container"
    if not TOFU.exists():
        return "needs OpenTofu: run scripts/fetch opentofu"
    return namespaces_missing()


class Fleet:
    """
    A cluster from one ``apply``, under a steady writer. A process can have only one.

    :ivar directory: has the client's files, and OpenTofu's.
    :ivar logs: has ``group.log``, and at the end the journal of each machine.
    """

    def __init__(self) -> None:
        must(run(ROOT / "scripts/make-ec2-root", seconds=scaled(900)))
        package = dist_file(f"e2d_*_{HOST}.deb")
        self.directory = Path(tempfile.mkdtemp(dir=workshop()))
        self.logs = ROOT / f"build/tests/fleet-{now():%Y%m%d-%H%M%S}-{os.getpid()}"
        self.logs.mkdir(parents=True)
        with ExitStack() as stack:
            self.network = Network()
            stack.callback(self.network.close)
            self.account = Account(self.directory, self.network.machine(2))
            stack.callback(self.account.close)
            self.group = Group(self.account, self.network, self.log)
            stack.callback(self.group.close)
            stack.callback(self.save_journals)
            publish_image(HOST)
            self.tofu = Tofu(self.directory, "aws", self.account.url)
            self.log("the first apply begins")
            self.outputs = self.tofu.apply(
                name="orders",
                subnet_ids=make_subnets(),
                client_cidrs=["10.0.0.0/16"],
                package=package,
                spot=True,
            )
            self.writer = self._make_writer()
            stack.enter_context(self.writer.writing())
            self._open = stack.pop_all()

    def close(self) -> None:
        """End everything."""
        self._open.close()

    def log(self, line: str) -> None:
        """Add a line to ``group.log``."""
        with (self.logs / "group.log").open("a") as file:
            print(now().time(), line, file=file)

    def save_journals(self) -> None:
        """Copy the journals to `logs`."""
        for instance in self.group.instances:
            (self.logs / f"{instance.name}.log").write_text(instance.log())

    def wait[T](self, what: str, condition: Callable[[], T | None]) -> T:
        """Wait for a condition, unless the group fails or a call is refused."""

        def look() -> T | None:
            assert not self.group.errors, self.group.errors
            assert not self.account.refused, self.account.refused
            return condition()

        self.log(f"waiting until {what}")
        return until(f"{what}; see {self.logs}", look, scaled(600), poll=1.0)

    def settle(self) -> list[GroupInstance]:
        """Wait for three voters in service, with backups; return them, leader first."""
        return self.wait("three instances are the voters", self._voters)

    def _voters(self) -> list[GroupInstance] | None:
        instances = self.group.wanted()
        if len(instances) != SIZE or not self.group.is_quiet():
            return None
        voters = {f"https://{one.machine.host}:2380": "voter" for one in instances}
        follows = {}
        for instance in instances:
            status = instance.status()
            if not status.get("safe_to_stop") or not status["snapshots"]["newest"]:
                return None
            members = status["cluster"]["members"] or ()
            if {one["peer_urls"][0]: one["role"] for one in members} != voters:
                return None
            own = status["cluster"]["member"]
            follows[instance] = own["leader"] != own["member_id"]
        return sorted(instances, key=follows.__getitem__)

    def _make_writer(self) -> SteadyWriter:
        texts = {"ca": self.outputs["ca_cert"], **self.outputs["clients"]["client"]}
        paths = {}
        for kind in ("ca", "cert", "key"):
            path = self.directory / f"client-{kind}.pem"
            path.write_text(texts[kind])
            paths[kind] = str(path)
        name = urlsplit(self.outputs["endpoint"]).hostname
        port = self.group.balancer.port
        return SteadyWriter([open_channel("127.0.0.1", port, name=name, **paths)])
