"""
The machine of ``scripts/make-guest``, emulated by QEMU.

A kubelet changes the kernel settings and cgroups of its machine, so it runs only here.
"""

import contextlib
import json
import shlex
import shutil
import socket
import subprocess
from pathlib import Path, PurePosixPath

from tests.harness.children import dying_with_parent
from tests.harness.kubernetes.guest.image import move_files
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

SLOWLY = scaled(400)
"""Seconds: the longest that the guest may take for anything."""

BUSYBOX = "localhost/busybox:1"

_FILES = ROOT / "build/guest"
_QEMU = "qemu-system-x86_64"
_SHELL_PORT = 23

# Without random addresses, QEMU reuses its translation of a program. Without precise
# timers, Go's runtime does not wake every 20 microseconds.
_FASTER = "norandmaps highres=off no_timer_check mitigations=off init_on_alloc=0"

_CONTAINERD = f"""
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{BUSYBOX}"
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
"""
_BRIDGE = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "type": "bridge",
    "isDefaultGateway": True,
    "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"},
}
_KUBELET = """
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDomain: cluster.local
localStorageCapacityIsolation: false
runtimeRequestTimeout: 10m
staticPodPath: /etc/kubernetes/manifests
"""


def guest_missing():
    """Why tests with a kubelet are skipped."""
    if shutil.which(_QEMU) is None:
        return "no QEMU: apt-get install qemu-system-x86"
    if not Path("/dev/net/tun").exists():
        return "no /dev/net/tun"
    return None if (_FILES / "stamp").exists() else "no guest: run scripts/make-guest"


class Guest:
    """
    A running guest. What it writes to its disk is forgotten.

    :param tap: its place in the network, from `Network.tap`.
    :param neighbour: the machine from which the test reaches it.
    :param directory: is made, for its console's output and a second disk.
    """

    def __init__(self, tap, neighbour, directory) -> None:
        self.host, self._neighbour = tap.host, neighbour
        self._console, self._disk = directory / "console", directory / "disk"
        directory.mkdir()
        with self._disk.open("wb") as disk:
            disk.truncate(4 << 30)
        command = tap.command(
            _QEMU, "-accel", "tcg", "-m", "3072", "-nodefaults", "-no-reboot",
            "-display", "none", "-serial", "stdio",
            "-kernel", f"{_FILES}/kernel", "-initrd", f"{_FILES}/initrd",
            "-append", f"console=ttyS0 quiet panic=-1 {_FASTER} address={self.host}",
            "-drive", f"file={_FILES}/disk,format=raw,if=virtio,snapshot=on",
            "-drive", f"file={self._disk},format=raw,if=virtio,readonly=on",
            "-nic", "tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci",
        )  # fmt: skip
        with self._console.open("wb") as log:
            self._process = subprocess.Popen(
                dying_with_parent(command),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # Linux shares a busy processor equally among sessions.
                start_new_session=True,
            )

    def close(self) -> None:
        """Switch it off."""
        with self._process:
            self._process.kill()

    def sh(self, line, given=b""):
        """Run a line, which reads what is given and has to succeed; what it printed."""
        line = f"head -c {len(given)} | sh -ec {shlex.quote(line)} 2>&1; echo :$?\n"
        with until("the guest answers", self._connect, SLOWLY, 1) as connection:
            connection.sendall(line.encode())
            connection.sendall(given)
            with connection.makefile(errors="replace") as answer:
                printed, _, code = answer.read().rpartition(":")
        assert code == "0\n", (line, printed, code)
        return printed

    def _connect(self):
        assert self._process.poll() is None, self._console.read_text()
        with self._neighbour.entered(), contextlib.suppress(OSError):
            return socket.create_connection((self.host, _SHELL_PORT), SLOWLY)
        return None

    def write(self, path, text) -> None:
        """Write a file that only root can read, and its directories."""
        self.sh(
            f"umask 077; mkdir -p {PurePosixPath(path).parent}; "
            f"cat >/tmp/new; mv /tmp/new {path}",
            text.encode(),
        )

    def load(self, image) -> None:
        """
        Give containerd one image from ``podman save``, while no pod starts.

        The guest would hash and unpack it for many minutes. So it imports the image's
        configuration with an empty layer, on which the files are then mounted.
        """
        self.sh("cat >/image.tar", move_files(image, self._disk))
        self._import("/image.tar")
        self.sh(
            "cd /var/lib/containerd/*.overlayfs/snapshots; "
            "mount -r -t ext4 /dev/vdb $(ls | sort -n | tail -n 1)/fs"
        )

    def _import(self, path) -> None:
        self.sh(f"ctr --connect-timeout {SLOWLY}s -n k8s.io images import {path}")

    def join(self, kubeconfig) -> None:
        """Start containerd, the kubelet and kube-proxy."""
        self.write("/etc/containerd/config.toml", _CONTAINERD)
        self.write("/etc/cni/net.d/pods.conf", json.dumps(_BRIDGE))
        self.write("/etc/kubelet.yaml", _KUBELET)
        self.write("/etc/kubeconfig", json.dumps(kubeconfig))
        self._supervise("containerd", "")
        self.sh("mkdir -p /etc/kubernetes/manifests")
        self.sh("until test -S /run/containerd/containerd.sock; do sleep 1; done")
        self._import("/busybox.tar")
        login = "--kubeconfig=/etc/kubeconfig"
        self._supervise("kube-proxy", login)
        self._supervise(
            "kubelet",
            f"{login} --config=/etc/kubelet.yaml --node-ip={self.host} "
            "--housekeeping-interval=1m",
        )

    def _supervise(self, program, flags) -> None:
        loop = f"while :; do GOGC=400 {program} {flags}; sleep 1; done"
        self.sh(f"setsid sh -c '{loop}' </dev/null >/var/log/{program} 2>&1 &")

    def assign_next(self, address) -> None:
        """The next pod gets this address if it is free, as some pod will in time."""
        self.write("/var/lib/cni/networks/pods/last_reserved_ip.0", str(address - 1))
