"""Gives a node the user, the volumes and the read-only root of a Kubernetes pod."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.nodes.daemon import E2D, Daemon

UID = 1000680000
FS_GROUP = 1000690000

_ENTER = f"""
for volume in "$0/data" "$0/scratch" "$1"; do mount --bind "$volume" "$volume"; done
mount --rbind /tmp /tmp
mount -o remount,bind,ro /tmp
mount -o remount,bind,ro /
user=$2
shift 2
exec setpriv --reuid "$user" --regid 0 --groups {FS_GROUP} "$@"
"""


def mount_volume(path: Path) -> None:
    """Make a volume if there is none, and open it to the group as the kubelet does."""
    if not path.exists():
        path.mkdir()
        path.chmod(0o755)
    for each in (path, *path.rglob("*")):
        if not each.is_symlink():
            os.chown(each, -1, FS_GROUP)
            each.chmod(each.stat().st_mode | (0o2770 if each.is_dir() else 0o660))


def project(directory: Path, files: Mapping[str, bytes]) -> None:
    """Write or update a Secret as the kubelet does, by swapping the link ``..data``."""
    directory.mkdir(exist_ok=True)
    directory.chmod(0o3777)
    before = set(directory.glob("..2*"))
    version = Path(tempfile.mkdtemp(prefix="..2", dir=directory))
    version.chmod(0o755)
    for name, content in files.items():
        (version / name).write_bytes(content)
        (version / name).chmod(0o440)
        os.chown(version / name, 0, FS_GROUP)
    (directory / "..data_tmp").symlink_to(version.name)
    (directory / "..data_tmp").rename(directory / "..data")
    for name in files.keys() - set(os.listdir(directory)):
        (directory / name).symlink_to(f"..data/{name}")
    for old in before:
        shutil.rmtree(old)


def new_ca(node: Daemon) -> dict[str, bytes]:
    """The files of a new CA, by name."""
    directory = Path(tempfile.mkdtemp(dir=node.root))
    made = node.run(*E2D, "certs", "init", "--cert-dir", str(directory))
    assert made.code == 0, made
    return {name: (directory / name).read_bytes() for name in ("ca.crt", "ca.key")}


def put_in_pod(node: Daemon, store: Path, uid: int = UID) -> None:
    """Let e2d and its commands run as in a new pod, with the CA in ``secret/``."""
    if subprocess.run(["unshare", "-m", "true"], check=False).returncode:
        raise SkipTest("only root can mount volumes")
    node.root.chmod(0o755)
    scratch = node.root / "scratch"
    shutil.rmtree(scratch, ignore_errors=True)
    for volume in (node.data, scratch, store):
        mount_volume(volume)
    node.variables = {
        "HOME": "/",
        "STATE_DIRECTORY": str(scratch),
        "TMPDIR": str(scratch),
    }
    pod = ("unshare", "-m", "sh", "-ec", _ENTER, str(node.root), str(store), str(uid))
    if node.run(*pod, *E2D, "--version").code:
        raise SkipTest("other users cannot run this checkout")
    node.program = (*pod, *E2D)
    node.configure(
        caCert=f"{node.root}/secret/ca.crt",
        caKey=f"{node.root}/secret/ca.key",
        snapshot={"file": f"file://{store}/", "encryption": True},
    )
