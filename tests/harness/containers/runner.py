"""
Runs the steps of the release workflow, as a runner of GitHub would.

A job runs as a user with rootless podman, in namespaces without a route to the outside.
There, the names of Docker Hub and of ghcr.io lead to registries on loopback.
"""

from __future__ import annotations

import os
import platform
import re
import shutil
from pathlib import Path

import yaml

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.harness.containers.podman import EmptyPodman
from tests.harness.packaging.bundle import unavailable
from tests.harness.packaging.environments import Outcome, must, run, workshop
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = ["ARCHITECTURES", "JOBS", "GitHub", "Job", "bash"]

JOBS = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
ARCHITECTURES = ("amd64", "arm64")

_BUILD = ROOT / "build"
_QEMU = _BUILD / "qemu/usr/bin/qemu-aarch64-static"
_REGISTRY = _BUILD / "registry/usr/bin/docker-registry"
_TOOLS = (_BUILD / "yq/bin/yq", _BUILD / "kubernetes/bin/helm")
_ADDRESSES = {"registry-1.docker.io": "127.0.0.2", "ghcr.io": "127.0.0.3"}
_TOKEN = "token"
_HTPASSWD = "maintainer:$2b$04$P5oCNSEAqG8LdMBmK//Rgu8KmAnxIrG1M.tEy0NVJ/YoO01N/DAUu\n"
"""The bcrypt hash of `_TOKEN`."""

_CONTAINERS = """\
[containers]
cgroups = "disabled"
# A rootless container's own network would need slirp4netns or passt.
netns = "host"
[engine]
runtime = "crun"
cgroup_manager = "cgroupfs"
events_logger = "file"
"""
_SUBORDINATE_IDS = """
printf '%s\\n' root:0:200000 nobody:100000:65536 >"$0/ids"
for file in /etc/subuid /etc/subgid; do mount --bind "$0/ids" $file; done
exec "$@"
"""
_BINFMT = """
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
printf %s "$0" >/proc/sys/fs/binfmt_misc/register
exec "$@"
"""
"""From Linux 6.7, a user namespace has its own table. Before that, the mount fails."""

_GH = """\
#!/bin/bash -e
verb=$2 release=$RELEASES/$3
shift 3
case $verb in
create) mkdir "$release" && echo true >"$release.draft" ;;
view) cat "$release.draft" ;;
upload) shift && cp "$@" "$release" ;;
download) while [ "$1" = -p ]; do cp "$release"/$2 . && shift 2; done ;;
*) exit 2 ;;
esac
"""
"""Stands in for ``gh release``, with a directory for each release."""


def bash(job: str, name: str) -> tuple[str, ...]:
    """The command that GitHub runs for the one step whose name begins like this."""
    steps = JOBS[job]["steps"]
    [script] = [each["run"] for each in steps if each.get("name", "").startswith(name)]
    return ("bash", "-e", "-c", script)


def _emulating() -> tuple[str | Path, ...]:
    """The words that run a command where the kernel hands arm64 programs to qemu."""
    rule = (_BUILD / "qemu/usr/lib/binfmt.d/qemu-aarch64.conf").read_text().strip()
    return (
        *("unshare", "--mount", "sh", "-ec", _SUBORDINATE_IDS, workshop()),
        *("unshare", "--mount", "--map-users=0,0,200000", "--map-groups=0,0,200000"),
        *("sh", "-ec", _BINFMT, re.sub(":/usr/[^:]*", f":{_QEMU}", rule)),
    )


def _debian(arch: str) -> Path:
    """A base image that has the Containerfile's packages, and so needs no mirror."""
    archive = _BUILD / f"image/debian-{arch}.tar"
    if not archive.exists():
        archive.parent.mkdir(exist_ok=True)
        options = (
            *("--mode=unshare", "--variant=apt", "--skip=check/qemu", f"--arch={arch}"),
            *(
                "--dpkgopt=force-unsafe-io",
                "--include=ca-certificates,curl,tini,passwd",
            ),
            '--customize-hook=rm "$1/etc/apt/sources.list"',
        )
        new = archive.with_suffix(".new.tar")
        command = (*_emulating(), "mmdebstrap", *options, "trixie", new)
        must(run(*command, seconds=scaled(1800)))
        new.rename(archive)
    return archive


class GitHub:
    """
    The repository ``Example/E2d`` at a tag, with its releases and its registry.

    :ivar releases: has a directory ``TAG`` for each release, and a file ``TAG.draft``.
    """

    def __init__(self, test: SynchronousTestCase, tag: str) -> None:
        if platform.machine() != "x86_64":
            raise SkipTest("the workflow runs on amd64")
        if not all(path.exists() for path in (_QEMU, _REGISTRY, *_TOOLS)):
            raise unavailable("needs `scripts/fetch qemu registry yq kubernetes`")
        self.podman = EmptyPodman(test)
        if (done := run(*_emulating(), "true")).code:
            raise unavailable(f"needs Linux 6.7 and uidmap: {done.err}")
        place = self.podman.directory
        self.releases = place / "releases"
        self.releases.mkdir()
        shutil.chown(self.releases, "nobody")
        (programs := place / "bin").mkdir()
        (programs / "gh").write_text(_GH)
        (programs / "gh").chmod(0o755)
        for tool in _TOOLS:
            shutil.copy(tool, programs)
        self.contexts = {
            "github.repository": "Example/E2d",
            "github.token": _TOKEN,
            "github.ref_name": tag,
            "github.event.release.tag_name": tag,
        }
        self.variables = {
            "GITHUB_ACTOR": "maintainer",
            "GITHUB_REF_NAME": tag,
            "GITHUB_REPOSITORY": "Example/E2d",
            "GITHUB_REPOSITORY_OWNER": "Example",
            "PATH": f"{programs}:/usr/sbin:/usr/bin",
            "RELEASES": str(self.releases),
            "SSL_CERT_FILE": f"{place}/registry.crt",
        }
        self._start_registries()

    def _start_registries(self) -> None:
        place = self.podman.directory
        names = ",".join(f"DNS:{name}" for name in _ADDRESSES)
        request = (
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry"
            f" -addext subjectAltName={names} -keyout registry.key -out registry.crt"
        )
        must(self.podman.run(*request.split()))
        self.podman.variables["SSL_CERT_FILE"] = self.variables["SSL_CERT_FILE"]
        hosts = "".join(f"{address} {name}\n" for name, address in _ADDRESSES.items())
        (place / "hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
        must(self.podman.run("mount", "--bind", "hosts", "/etc/hosts"))
        (place / "htpasswd").write_text(_HTPASSWD)
        self._serve("ghcr.io", auth={"htpasswd": {"realm": "e2d", "path": "htpasswd"}})
        self._serve("registry-1.docker.io")
        containerfile = (ROOT / "packaging/Containerfile").read_text()
        [base] = re.findall("ARG BASE=(.*)", containerfile)
        self.podman("manifest", "create", "base")
        for arch in ARCHITECTURES:
            self.podman("import", f"--arch={arch}", _debian(arch), arch)
            self.podman(
                "manifest", "add", "base", f"containers-storage:localhost/{arch}"
            )
        self.podman("manifest", "push", "--all", "base", f"docker://{base}")

    def _serve(self, name: str, **more: object) -> None:
        tls = {"certificate": "registry.crt", "key": "registry.key"}
        settings = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": name}},
            "http": {"addr": f"{_ADDRESSES[name]}:443", "tls": tls},
        }
        (self.podman.directory / f"{name}.yml").write_text(yaml.dump(settings | more))
        start = f'echo $$ >{name}.pid; exec "$0" serve {name}.yml'
        self.podman.spawn("sh", "-c", start, _REGISTRY)
        until(f"{name} answers", lambda: self._answers(name))

    def _answers(self, name: str) -> bool:
        options = ("--noproxy", "*", "--cacert", "registry.crt")
        return self.podman.run("curl", *options, f"https://{name}/v2/").code == 0

    def make_packages_public(self) -> None:
        """From now on, ghcr.io asks for no password."""
        must(self.podman.run("sh", "-c", "kill $(cat ghcr.io.pid)"))
        until("ghcr.io has stopped", lambda: not self._answers("ghcr.io"))
        self._serve("ghcr.io")


class Job:
    """
    A new runner for a job of the workflow.

    :ivar workspace: where the steps run. It begins as a copy of ``files``.
    """

    def __init__(self, github: GitHub, name: str, files: Path | None = None) -> None:
        self._github, self._name = github, name
        self._home = github.podman.directory / f"{name}-{os.urandom(3).hex()}"
        self.workspace = self._home / "work"
        self.workspace.mkdir(parents=True)
        (self._home / "run").mkdir(mode=0o700)
        (self._home / "containers.conf").write_text(_CONTAINERS)
        if files:
            shutil.copytree(files, self.workspace, symlinks=True, dirs_exist_ok=True)
        must(run("chown", "-R", "nobody:", self._home))

    def step(self, name: str) -> Outcome:
        """Run the step whose name begins like this."""
        return self.run(*bash(self._name, name))

    def run(self, *command: str | Path) -> Outcome:
        """Run a command with the job's variables."""
        variables = {
            **self._github.variables,
            "HOME": self._home,
            "XDG_RUNTIME_DIR": self._home / "run",
            "CONTAINERS_CONF": self._home / "containers.conf",
        }
        for name, expression in JOBS[self._name].get("env", {}).items():
            variables[name] = self._github.contexts[expression.strip("${ }")]
        return self._github.podman.run(
            *_emulating(),
            *("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"),
            *("env", "-i", f"--chdir={self.workspace}"),
            *(f"{name}={value}" for name, value in variables.items()),
            *command,
            seconds=scaled(1800),
        )
