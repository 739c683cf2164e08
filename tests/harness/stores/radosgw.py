"""Runs Ceph's S3 service: a monitor, a disk in memory, and the gateway."""

from __future__ import annotations

import atexit
import os
import shutil
import subprocess
import tempfile
import uuid
from functools import cache
from pathlib import Path

from tests.harness.children import dying_with_parent
from tests.harness.ports import free_ports
from tests.harness.stores.s3_server import CREDENTIALS, S3Server
from tests.harness.watching import get, until
from tests.options import LONG, scaled

__all__ = ["radosgw_missing", "shared_radosgw"]

UNPACKED = Path(__file__).resolve().parents[3] / "build/radosgw"
PROGRAMS = UNPACKED / "usr/bin"
LIBRARIES = UNPACKED / "usr/lib/x86_64-linux-gnu"

CONFIGURATION = """
[global]
fsid = {fsid}
mon host = v1:{monitor}
mon initial members = a
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr2 = false
auth cluster required = none
auth service required = none
auth client required = none
mon allow pool size one = true
mon max pg per osd = 1000
osd pool default size = 1
osd pool default min size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd crush chooseleaf type = 0
osd objectstore = memstore
memstore device bytes = 1073741824
mon data = {root}/mon
osd data = {root}/osd
rgw data = {root}/rgw
run dir = {root}
admin socket = {root}/$name.sock
log file = {root}/$name.log
erasure code dir = {libraries}/ceph/erasure-code
osd class dir = {libraries}/rados-classes
plugin dir = {libraries}/ceph
rgw frontends = beast endpoint={gateway}
"""
"""Of one copy, and without passwords between its parts, which all are on loopback."""


def radosgw_missing() -> str | None:
    """Why its tests are skipped."""
    if not LONG:
        return "half a minute; set E2D_LONG"
    found = (PROGRAMS / "radosgw").exists()
    return None if found else "no radosgw: run scripts/fetch radosgw"


@cache
def shared_radosgw() -> S3Server:
    """One for all tests of a process; it ends with it."""
    root = Path(tempfile.mkdtemp(prefix="radosgw-", dir="/tmp"))
    atexit.register(shutil.rmtree, root, ignore_errors=True)
    monitor, gateway = (f"127.0.0.1:{port}" for port in free_ports(2))
    fsid = str(uuid.uuid4())
    for name in ("mon", "osd", "rgw"):
        (root / name).mkdir()
    (root / "ceph.conf").write_text(
        CONFIGURATION.format(
            fsid=fsid, monitor=monitor, gateway=gateway, root=root, libraries=LIBRARIES
        )
    )
    run = _Runner(root)
    run.once(
        "monmaptool", "--create", "--addv", "a", f"v1:{monitor}", "--fsid", fsid, "map"
    )
    run.once("ceph-mon", "--mkfs", "-i", "a", "--monmap", "map")
    run.on("ceph-mon", "-i", "a", "-f")
    run.once("ceph-osd", "--mkfs", "-i", "0", "--osd-uuid", str(uuid.uuid4()))
    # After fetching its configuration from the monitor, it may send its first command
    # with an fsid of zeros. The monitor refuses that, and the OSD exits.
    run.on("ceph-osd", "-i", "0", "-f", "--no-mon-config")
    run.on("radosgw", "-n", "client.rgw", "-f")
    # While it makes its pools, its tool may wait for ever.
    port = int(gateway.partition(":")[2])
    until("radosgw answers", lambda: get(port, "/", 5.0)[0])
    run.once(
        "radosgw-admin", "user", "create", "--uid=e2d", "--display-name=e2d",
        f"--access-key={CREDENTIALS['AWS_ACCESS_KEY_ID']}",
        f"--secret={CREDENTIALS['AWS_SECRET_ACCESS_KEY']}",
    )  # fmt: skip
    return S3Server(f"http://{gateway}")


class _Runner:
    """Runs its programs in a directory, which has their configuration."""

    def __init__(self, root: Path) -> None:
        self.root = root
        places = (LIBRARIES, LIBRARIES / "ceph", UNPACKED / "lib/x86_64-linux-gnu")
        self.environment = {
            "CEPH_CONF": str(root / "ceph.conf"),
            "LD_LIBRARY_PATH": ":".join(map(str, places)),
            "PATH": os.environ["PATH"],
        }

    def once(self, program: str, *words: str) -> None:
        """To its end, which must be a good one."""
        done = subprocess.run(
            [PROGRAMS / program, *words],
            cwd=self.root,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=scaled(60),
            check=False,
        )
        assert done.returncode == 0, done.stderr

    def on(self, program: str, *words: str) -> None:
        """As long as the tests run."""
        with (self.root / f"{program}.out").open("wb") as log:
            process = subprocess.Popen(
                dying_with_parent([str(PROGRAMS / program), *words]),
                cwd=self.root,
                env=self.environment,
                stdout=log,
                stderr=log,
            )
        atexit.register(process.wait)
        atexit.register(process.kill)
