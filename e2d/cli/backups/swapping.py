"""
Finds where a backup agent's etcd keeps its data, and writes the instructions for
replacing that data with a restored copy.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import yaml
from attrs import evolve, field, frozen

from e2d.advice import quoted
from e2d.cli.backups.applications import (
    IF_KUBERNETES,
    KUBERNETES_WARNING,
    RESTART_KUBELETS,
    START_PATRONI,
    STOP_PATRONI,
    STOP_PODS,
    Applications,
    wait_lines,
)
from e2d.cli.init.distributions import KUBEADM, PLAIN, STATIC_PODS, Distribution
from e2d.cli.init.etcd_processes import EtcdProcesses, flags_in
from e2d.cli.init.instructions import in_image, wrapped
from e2d.cli.terminal import Failed, print_note
from e2d.etcd.certs.pem_files import read_pem
from e2d.model.etcd import MinorVersion, line_text, parse_line
from e2d.status.restore_notes import RESTART_CACHES
from e2d.support.files import database_in

_PARKED = KUBEADM.root
_MANIFESTS = f"{_PARKED}/manifests"
_DIRECTORIES = ("data-dir", "wal-dir")

_VARIABLE = re.compile(r"@(ETCD_[A-Z]+_DIR)@")
"""
Matches a placeholder such as ``@ETCD_DATA_DIR@``, for a path that only the operator
knows. Unlike a shell variable, it survives `quoted`.
"""

_UNCHECKED = """\
Check that the data directory exists, and belongs to etcd's user. If etcd has a
--wal-dir that the next step does not name, also replace the files there with those of
the new member/wal before etcd starts. Nothing may be mounted at or below member/."""

_SWAP = """\
If a line below fails, do not start etcd: fix the cause, and go on from that line.
If it was the move to new-{}, first delete that partial copy.
Once all are stopped, run this here. It waits for etcd to end, and keeps old data:"""

_KILL_PODS = """\
So that no pod runs twice, also run it on all workers, and start them again at the end.
With SELinux, run `restorecon -R` on the data directory before etcd starts."""

_STOP_CONTAINERS = """\
Do that from outside this container, and do not leave it. The lines below must run in a
container that has etcd's volume and the restored data, as root or as etcd's user."""

_NO_VOLUME = "is missing. Mount the volume of etcd there, and start etcd on it once."

_AGENTS = "Running agents continue by themselves; on a fresh machine, start the agent."


@frozen(kw_only=True)
class EtcdSetup:
    """
    How this machine runs etcd, as far as that is known.

    :param source: where the flags were found; None if they were not.
    :param flags: etcd's flags, with this machine's paths. An unknown path is empty.
    :param owner: etcd's ``UID:GID``, for ``chown``; None unless etcd runs.
    :param is_pod: whether kubeadm's manifest runs etcd.
    :param line: the minor version of the image in that manifest.
    :param applications: those in the restored data.
    :param wait_seconds: how long etcd must stay down before it starts on that data.
    """

    source: str | None = None
    flags: Mapping[str, str] = field(factory=dict)
    owner: str | None = None
    is_pod: bool = False
    line: MinorVersion | None = None
    distribution: Distribution = PLAIN
    applications: Applications = field(factory=Applications)
    wait_seconds: int = 0

    def within(self, distribution: Distribution) -> EtcdSetup:
        """Add the distribution that the CA suggests, unless etcd is run otherwise."""
        if self.is_pod or (self.owner and distribution == KUBEADM):
            return self
        return evolve(self, distribution=distribution)

    @property
    def _has_kubernetes(self) -> bool | None:
        return self.distribution != PLAIN or self.applications.kubernetes

    @property
    def _may_have_patroni(self) -> bool:
        return self.distribution == PLAIN and self.applications.patroni is not False

    @property
    def is_container(self) -> bool:
        """Whether this runs in e2d's image, where systemd's commands are of no use."""
        return in_image() and self.distribution == PLAIN

    def steps(
        self, restored: str, label: str, line: MinorVersion | None, *then: str
    ) -> list[str]:
        """
        Instructions for replacing etcd's data with that in the directory ``restored``.

        Shell commands are indented.

        :param label: the suffix of the ``old-`` and ``new-`` directories that the
            commands make.
        :param line: the minor version of the etcd that wrote the data.
        :param then: instructions to follow after etcd starts and before its clients do.
        """
        etcd = f"etcd {line_text(line)}" if line else "etcd"
        lines = "\n".join(self._stop()).splitlines() + wait_lines(self.wait_seconds)
        swap = [
            _VARIABLE.sub(r'"${\1:?}"', step) for step in self._swap(restored, label)
        ]
        if self.is_pod:
            if self.line != line:  # no earlier, or it would run on the old data
                lines.append(f"Then set the image in {_PARKED}/etcd.yaml to {etcd}.")
            names = sorted({*_pods_in(_MANIFESTS), *_pods_in(_PARKED)})
            swap.append(
                quoted("mv", *(f"{_PARKED}/{name}" for name in names), _MANIFESTS)
            )
        if not self.flags.get("data-dir"):
            lines.append("Set ETCD_DATA_DIR to etcd's --data-dir.")
        if not (self.owner or self.is_pod):
            lines += _UNCHECKED.splitlines()
        lines += _SWAP.format(label).splitlines()
        lines += [*(f"  {step} &&" for step in swap[:-1]), f"  {swap[-1]}"]
        return [*lines, *"\n".join(self._start(etcd, *then)).splitlines()]

    def _stop(self) -> Iterator[str]:
        """Yield the precautions, and the steps that stop etcd and its clients."""
        distribution = self.distribution
        yield ""
        if self._has_kubernetes:
            yield f"{KUBERNETES_WARNING}\n"
            yield from wrapped(distribution.not_in_backups)
            yield "On a fresh machine, put your copy back first.\n"
        elif self._has_kubernetes is None:
            yield IF_KUBERNETES
        if self._may_have_patroni:
            yield STOP_PATRONI
        servers = "etcd and the API servers" if self._has_kubernetes else "etcd"
        yield f"When every member has its directory, stop {servers} on ALL machines."
        if self.is_container:
            yield _STOP_CONTAINERS
        elif not self.is_pod:
            yield f"With {distribution.name}, that is `{distribution.stop}`."
            yield "If something else runs etcd, use that to stop and start it."
        elif running := _pods_in(_MANIFESTS):
            paths = (f"{_MANIFESTS}/{name}" for name in running)
            yield f"  {quoted('mv', '-b', *paths, _PARKED)}"
        if self._has_kubernetes:
            yield _KILL_PODS if distribution.program else STOP_PODS

    def _start(self, etcd: str, *then: str) -> Iterator[str]:
        """Yield the steps after the swap."""
        distribution = self.distribution
        if self.is_container:
            yield f"Leave this container, and start {etcd} on all machines."
        elif not self.is_pod:
            yield f"Start {etcd} on all machines: `{distribution.start}`."
        if self._has_kubernetes and not distribution.program:
            yield RESTART_KUBELETS
        yield from then
        if self._may_have_patroni:
            yield START_PATRONI
        if distribution == PLAIN:
            yield "Then start its clients."
        elif distribution == KUBEADM and not self.is_pod:
            yield "Then start its clients: move the other manifests back."
        yield f"{RESTART_CACHES}."
        yield _AGENTS

    def _swap(self, restored: str, label: str) -> Iterator[str]:
        """
        Yield the shell commands that set etcd's data aside and move the restored data
        in.

        The directories themselves stay, since they may be mount points.
        """
        data = self.flags.get("data-dir") or "@ETCD_DATA_DIR@"
        member = f"{data}/member"
        database = f"{member}/snap/db"
        new = f"{data}/new-{label}"
        owner = [self.owner] if self.owner else ["--reference", data]
        if self.is_container and not self.owner and os.path.isdir(member):
            # The top of a volume often belongs to root, even if etcd is another user.
            owner = ["--reference", member]
        lock = ("flock", "--verbose", "-w", "120", database)
        set_aside = ("mv", "-T", member, f"{data}/old-{label}")
        built = f"{restored}/member"
        gone = "is missing. If an earlier run had no error, it is already swapped in."
        yield _required(built, gone)
        yield _if_exists(database, *lock, "true")
        if self.is_container:  # a new one might be outside the volume, and be root's
            yield _required(data, _NO_VOLUME)
        else:
            yield quoted("mkdir", "-p", "-m", "700", data)
        # From another disk, this is a copy, which may fail halfway.
        yield quoted("mv", "-T", built, new)
        yield quoted("chown", "-R", *owner, new)
        yield _if_exists(database, *lock, *set_aside)  # etcd may have started again
        yield _if_exists(member, *set_aside)
        yield quoted("mv", "-T", new, member)
        wal = self.flags.get("wal-dir", f"{member}/wal") or "@ETCD_WAL_DIR@"
        if wal != f"{member}/wal":
            old = f"{wal}/old-{label}"
            yield quoted("mkdir", "-p", "-m", "700", wal, old)
            yield quoted("chown", *owner, wal)
            for source, target in ((wal, old), (f"{member}/wal", wal)):
                files = ("find", f"{source}/", "-maxdepth", "1", "-type", "f")
                yield quoted(*files, "-exec", "mv", "-t", target, "{}", "+")
        yield quoted("sync", "-f", data, wal)


def _required(path: str, complaint: str) -> str:
    return f"({quoted('test', '-e', path)} || ! {quoted('echo', path, complaint)})"


def _if_exists(path: str, *command: str) -> str:
    return f"(test ! -e {quoted(path)} || {quoted(*command)})"


class SetupFinder(EtcdProcesses):
    """
    Finds etcd's settings in its process, in kubeadm's manifest, or in this command's
    environment. Blocks.
    """

    def find(self, port: int, name: str | None, members: Collection[str]) -> EtcdSetup:
        """
        Find the settings with which an etcd member runs on this machine.

        :param port: its client port.
        :param name: its name; None for whichever member is found.
        :param members: the names of all members of the cluster.
        """
        pod = _static_pod(_MANIFESTS)
        setups = list(filter(None, (*self._running(port), self._given(), pod)))
        if not setups and "etcd.yaml" not in _pods_in(_MANIFESTS):
            setups += filter(None, [_static_pod(_PARKED)])  # it may be stale
        here = {setup.flags.get("name", "") for setup in setups}.intersection(members)
        if here and name in set(members) - here:
            raise Failed(
                f"this machine runs {min(here)}: run this command on {name}, or export"
                f" the ETCD_NAME and ETCD_DATA_DIR of {name} if it runs here too"
            )
        for setup in setups:
            setup_name = setup.flags.get("name", name)
            if name not in (None, setup_name):
                print_note(
                    f"{setup.source} is for the member {setup_name}, not for {name}"
                )
            elif pod and setup_name in (None, pod.flags.get("name")):
                data = pod.flags["data-dir"]
                other = setup.flags.get("data-dir") or data
                if os.path.realpath(other) != os.path.realpath(data):
                    raise Failed(
                        f"{pod.source} has the data directory {data}, but"
                        f" {setup.source} has {other}: correct or remove the wrong one"
                    )
                return evolve(pod, owner=setup.owner)  # its flags are the next start's
            else:
                return setup
        return EtcdSetup()

    def _running(self, client_port: int) -> Iterator[EtcdSetup]:
        for etcd in self.members():
            if etcd.pid and etcd.flags and self.listens(etcd.pid, client_port):
                name = etcd.flags.get("name", "default")
                flags = {"name": name, "data-dir": f"{name}.etcd", **etcd.flags}
                for flag in flags.keys() & _DIRECTORIES:
                    path = self.path_here(etcd.pid, flags[flag])
                    flags[flag] = os.path.realpath(path) if path else ""
                self._require_used(etcd.pid, etcd.title, flags)
                process = os.stat(f"{self._proc}/{etcd.pid}")
                owner = f"{process.st_uid}:{process.st_gid}"
                yield EtcdSetup(source=etcd.title, flags=flags, owner=owner)

    def _require_used(self, pid: int, title: str, flags: Mapping[str, str]) -> None:
        """Refuse settings that name other directories than those that etcd has open."""
        data = flags["data-dir"]
        named = {data and database_in(data), flags.get("wal-dir", f"{data}/member/wal")}
        expected = {os.path.realpath(path) for path in named if path}
        for path in self.data_paths(pid):
            here = self.path_here(pid, path)  # None if it is only in etcd's container
            if here and os.path.realpath(here) not in expected:
                raise Failed(
                    f"{title} uses {path}, but its settings now name another directory:"
                    " correct them, or restart etcd if they are right"
                )

    def _given(self) -> EtcdSetup | None:
        if os.environ.keys().isdisjoint({"ETCD_DATA_DIR", "ETCD_CONFIG_FILE"}):
            return None
        flags, _ = self._settings(os.getpid(), {})
        for flag in flags.keys() & _DIRECTORIES:
            path = flags[flag]  # etcd's working directory is not known
            flags[flag] = os.path.realpath(path) if os.path.isabs(path) else ""
        if in_image() and flags.get("data-dir"):
            _refuse_parent(Path(flags["data-dir"]))
        return EtcdSetup(source="this command's environment", flags=flags)


def _refuse_parent(data: Path) -> None:
    """Refuse the top of a volume, if etcd's data directory is a folder in it."""
    inner = [wal.parents[1] for wal in data.glob("*/member/wal")]
    if inner and not (data / "member").exists():
        raise Failed(
            f"ETCD_DATA_DIR is {data}, but etcd's data is in {min(inner)}: set it to"
            " etcd's --data-dir, or move that folder away if etcd does not use it"
        )


def _pods_in(directory: str) -> list[str]:
    return [
        f"{pod}.yaml"
        for pod in STATIC_PODS
        if os.path.exists(f"{directory}/{pod}.yaml")
    ]


def _static_pod(directory: str) -> EtcdSetup | None:
    if not os.path.exists(path := f"{directory}/etcd.yaml"):
        return None
    file = read_pem(path)
    with suppress(yaml.YAMLError, LookupError, TypeError, AttributeError):
        pod = yaml.safe_load(file.content or b"")["spec"]
        etcd = pod["containers"][0]
        flags = {
            entry["name"].removeprefix("ETCD_").lower().replace("_", "-"): str(value)
            for entry in etcd.get("env") or ()
            if entry["name"].startswith("ETCD_") and (value := entry.get("value"))
        } | flags_in([*etcd["command"], *etcd.get("args", ())])
        flags = _known_flags(flags)
        hosts = {volume["name"]: volume.get("hostPath") for volume in pod["volumes"]}
        mounts = {Path(mount["mountPath"]): mount for mount in etcd["volumeMounts"]}
        for flag in {"data-dir"} | (flags.keys() & _DIRECTORIES):
            inside = Path(flags[flag])
            if not (
                mount_path := max(filter(inside.is_relative_to, mounts), default=None)
            ):
                raise Failed(f"{path} has no volume for --{flag} {inside}: correct it")
            host = (
                hosts[mounts[mount_path]["name"]]["path"],
                mounts[mount_path].get("subPath", ""),
            )
            flags[flag] = str(Path(*host, inside.relative_to(mount_path)))
        tag = etcd["image"].partition("@")[0].rpartition(":")[2]
        line = parse_line(tag.removeprefix("v"))
        return EtcdSetup(
            source=path, flags=flags, is_pod=True, line=line, distribution=KUBEADM
        )
    print_note(f"{path} {file.problem or 'is not understood'}, so it is not used")
    return None


def _known_flags(flags: dict[str, str]) -> dict[str, str]:
    """
    A pod's flags, without those that the kubelet fills in from a ``$(VARIABLE)``.

    :raises LookupError: they do not say where etcd keeps its data.
    """
    unknown = {flag for flag, value in flags.items() if "$(" in value}
    if "config-file" in flags or not unknown.isdisjoint(_DIRECTORIES):
        raise LookupError  # with a file, etcd ignores all other flags
    return {flag: value for flag, value in flags.items() if flag not in unknown}
