"""Finds the program, the certificates and the data of a running etcd. Blocks."""

from __future__ import annotations

import grp
import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from attrs import define, field

from e2d.advice import quoted
from e2d.cli.init.distributions import PLAIN, distribution_of
from e2d.cli.init.etcd_processes import EtcdProcesses, LocalEtcd, is_on
from e2d.cli.init.etcd_routes import Route
from e2d.cli.init.service_needs import HIDDEN_FROM_SERVICE
from e2d.cli.init.store import CLOSED_TO_SERVICE
from e2d.cli.init.take_over.earlier import NodeFiles
from e2d.cli.init.take_over.flags import Translation
from e2d.cli.terminal import Failed
from e2d.cli.version import ETCD_TIMEOUT_SECONDS, etcd_version
from e2d.config.portable import SERVICE_DATA
from e2d.etcd.bundled import bundled_etcds
from e2d.etcd.certs.pem_files import CertificateError, read_certificates
from e2d.etcd.process.command_line import GATEWAY_FLAG
from e2d.etcd.process.v2_keys import takeover_problem
from e2d.etcd.process.versions import GOOD_ETCD, parse_version
from e2d.model import EtcdVersion
from e2d.model.etcd import line_text, parse_line
from e2d.support.files import database_in

_VARIABLES = (
    *("GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK"),
    *("SSL_CERT_DIR", "SSL_CERT_FILE", "TZ"),
)
"""The variables, apart from its flags, that change what etcd does."""

_JWT_KEY = re.compile(r"((?:pub|priv)-key=)([^,]+)")
"""A file in ``--auth-token``: https://etcd.io/docs/v3.6/op-guide/configuration/."""

_DEBIAN_DATA = "/var/lib/etcd"


def require_plain(member: LocalEtcd) -> int:
    """Return etcd's pid, if its settings are known and Kubernetes does not run it."""
    ca = member.flags.get("trusted-ca-file")
    if ca and member.pid:
        ca = EtcdProcesses().path_here(member.pid, ca) or ca
    distribution = distribution_of(ca)
    if distribution.program or member.title.startswith("k3s"):
        raise Failed("k3s and RKE2 run their own etcd; for backups, use --agent")
    if distribution != PLAIN and os.path.exists(
        f"{distribution.root}/manifests/etcd.yaml"
    ):
        raise Failed(
            "this etcd is kubeadm's pod, which needs other steps: see"
            " docs/guide/migrating/from-kubeadm.rst in the manual"
        )
    if member.pid is None or member.obstacle:
        problem = member.obstacle or "is no process of this machine"
        raise Failed(f"{member.title} {problem}, so its settings are not known")
    if member.has_newer_file:
        raise Failed(
            f"the file of {member.title} has changed since it started, so its settings"
            " are not known: restart etcd"
        )
    return member.pid


@define
class Machine:
    """
    Adds the keys that name files to a translation.

    :ivar needed: the files outside ``node/`` that e2d's user must be able to read.
    """

    _pid: int
    _flags: Mapping[str, str]
    _result: Translation
    _files: NodeFiles
    _processes: EtcdProcesses = field(factory=EtcdProcesses, init=False)
    needed: list[str] = field(factory=list, init=False)

    def add_data(self) -> str:
        """Choose ``dataDir``, and return etcd's present data directory."""
        name = self._flags.get("name", "default")
        data = os.path.realpath(self._here(self._flags.get("data-dir", f"{name}.etcd")))
        used = (self._here(path) for path in self._processes.data_paths(self._pid))
        if set(map(os.path.realpath, used)) != {
            database_in(data),
            f"{data}/member/wal",
        }:
            self._result.refusals.append(
                f"e2d needs all data in {data}/member, without --wal-dir or links: stop"
                " etcd, move the files there, and start it"
            )
        # The daemon's own check, which also finds keys that the v2 API does not show.
        if problem := takeover_problem(data, list(self._flags.values())):
            self._result.refusals.append(f"{problem.message}: {problem.remedy}")
        usual = filter(os.path.exists, (SERVICE_DATA, os.path.dirname(SERVICE_DATA)))
        has_own_disk = os.stat(data).st_dev not in {os.stat(p).st_dev for p in usual}
        if has_own_disk and not f"{data}/".startswith(CLOSED_TO_SERVICE):
            self._result.keys["dataDir"] = data
            self._result.notes.append(f"the data stays in {data}, on its own disk")
            if Path(data).is_relative_to(_DEBIAN_DATA):
                self._result.notes.append(
                    f"purging Debian's etcd-server DELETES {_DEBIAN_DATA}: mount that"
                    " disk elsewhere at the next stop, and change dataDir"
                )
        elif data == SERVICE_DATA or os.path.lexists(f"{SERVICE_DATA}/member"):
            self._result.refusals.append(f"{SERVICE_DATA} already has a member's data")
        return data

    def add_program(self, running: str) -> tuple[str, EtcdVersion]:
        """Choose an etcd of the running minor version. Return its path and version."""
        line = parse_line(running)
        assert line is not None, "the version is supported"
        bundled, on_path = bundled_etcds().get(line), shutil.which("etcd")
        own = self._processes.program_here(self._pid)
        # This command runs it, so it must not be a program of etcd's user.
        if own and os.stat(own).st_uid not in {0, os.geteuid()}:
            own = None
        elif own and on_path and os.path.samefile(own, on_path):
            own = on_path  # an upgrade may change that link
        for binary in filter(None, (bundled, own, on_path)):
            if parse_line(version := etcd_version(binary) or "") != line:
                continue
            if binary != bundled:
                self._result.keys["etcd.binary"] = binary
                if binary.startswith(HIDDEN_FROM_SERVICE):
                    self._result.notes.append(
                        f"the service CANNOT see {binary}: change etcd.binary"
                    )
            if version != running:
                self._result.notes.append(f"e2d will run etcd {version}")
            return binary, parse_version(f"etcd Version: {version}".encode())
        raise Failed(
            f"found no program of etcd {line_text(line)} for e2d to run: install one"
            f" {GOOD_ETCD}"
        )

    def add_extra_args(
        self, flags: Mapping[str, str], binary: str, running: str
    ) -> None:
        """
        Pass on the flags that e2d does not manage, and Go's variables.

        etcd ignores unknown variables and keys of its file, but refuses unknown flags.
        """
        arguments = []
        # In 3.4, only the flag's default turns the gateway on: ``etcdmain/config.go``.
        if "config-file" in self._flags and parse_line(running) == (3, 4):
            flags = {GATEWAY_FLAG: "false", **flags}
        for flag, value in flags.items():
            if "not defined" not in _complaint(binary, f"--{flag}="):
                arguments.append(f"--{flag}={self._with_paths(flag, value)}")
            elif etcd_version(binary) == running:
                self._result.notes.append(f"{flag} is left out: it is no flag of etcd")
            else:
                self._result.refusals.append(f"{binary} has no flag --{flag}")
        if complaint := _complaint(binary, *arguments):
            self._result.refusals.append(f"{binary} refuses a flag: {complaint}")
        if arguments:
            self._result.keys["etcd.extraArgs"] = arguments
        if variables := self._processes.variables(self._pid, _VARIABLES):
            self._result.keys["etcd.env"] = variables

    def add_tls(self, route: Route, *, has_auth: bool) -> None:
        """Name etcd's certificates, and the client's with which the route works."""
        if route.tls is None:
            return
        flags = self._flags
        for flag in ("cert-file", "peer-cert-file", "peer-trusted-ca-file"):
            if flag not in flags:
                self._result.refusals.append(
                    f"with TLS, e2d needs certificates of one CA, also from peers:"
                    f" restart etcd with --{flag}"
                )
                return
        ca = self._here(flags["peer-trusted-ca-file"])
        client_ca = flags.get("trusted-ca-file")
        if _cas(self._here(client_ca) if client_ca else route.tls.ca) != _cas(ca):
            self._result.refusals.append(
                "e2d verifies clients and peers with one CA file, and etcd has two"
            )
        if client_ca and has_auth and not is_on(flags, "client-cert-auth"):
            self._result.refusals.append(
                "with e2d, a client's certificate logs it in as the user that it names:"
                " restart etcd with --client-cert-auth, and check your clients"
            )
        paths = {"caCert": ca}
        for use, prefix in (("server", ""), ("peer", "peer-")):
            for part in ("cert", "key"):
                paths[f"certs.{use}.{part}"] = self._here(flags[f"{prefix}{part}-file"])
        paths["certs.client.cert"] = route.tls.cert or paths["certs.peer.cert"]
        paths["certs.client.key"] = route.tls.key or paths["certs.peer.key"]
        self._result.keys |= {key: self._for_service(paths[key]) for key in paths}

    def _for_service(self, path: str) -> str:
        """Leave a file where it is renewed, unless the service cannot see it there."""
        if not os.path.realpath(path).startswith(HIDDEN_FROM_SERVICE):
            self.needed.append(path)
            return path
        name = self._files.copy(path)
        self._result.notes.append(
            f"the service cannot see {path}, so it gets a copy: in future, renew {name}"
        )
        return name

    def _with_paths(self, flag: str, value: str) -> str:
        def absolute(path: str) -> str:
            self.needed.append(path := self._here(path))
            if os.path.realpath(path).startswith(HIDDEN_FROM_SERVICE):
                self._result.refusals.append(
                    f"the service cannot see {path} of --{flag}: move it below /etc"
                )
            return path

        if flag == "auth-token":
            return _JWT_KEY.sub(lambda match: match[1] + absolute(match[2]), value)
        return absolute(value) if flag.endswith("-file") else value

    def _here(self, path: str) -> str:
        if (here := self._processes.path_here(self._pid, path)) is None:
            raise Failed(
                f"etcd's {path} is not at that path here; e2d cannot take over an etcd"
                " in a container, or one whose files have been moved"
            )
        return here


def _cas(path: str) -> set[object]:
    try:
        return set(read_certificates(path))
    except CertificateError as error:
        raise Failed(str(error)) from None


def _complaint(binary: str, *arguments: str) -> str:
    """What etcd has against these flags. With ``--version``, it only parses them."""
    try:
        done = subprocess.run(  # noqa: S603 - no shell
            [binary, "--version", *arguments],
            env={},
            input="",
            capture_output=True,
            errors="replace",
            timeout=6 * ETCD_TIMEOUT_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        raise Failed(f"{binary} --version does not answer") from None
    return done.stderr.partition("\n")[0] or "it fails" if done.returncode else ""


def access_commands(paths: Iterable[str]) -> Iterator[str]:
    """
    The commands that let the user ``e2d`` reach these paths, and read the files.

    Owners stay, and so does a group that has access: etcd must be able to start again.
    """
    wanted = {
        place
        for path in paths
        for start in (Path(path), Path(path).resolve())
        for place in (start, *start.parents)
    }
    groups: set[str] = set()
    directories: set[str] = set()
    files: set[str] = set()
    for path in wanted:
        info = path.stat()
        bit = stat.S_IXOTH if path.is_dir() else stat.S_IROTH
        if info.st_mode & bit:
            continue
        if info.st_mode & bit << 3 and info.st_gid != 0:
            groups.add(_group_name(info.st_gid))
        else:
            (directories if path.is_dir() else files).add(str(path))
    if groups:
        yield quoted("usermod", "-aG", ",".join(sorted(groups)), "e2d")
    if directories or files:
        yield quoted("chgrp", "e2d", *sorted(directories | files))
    for mode, changed in (("g+x", directories), ("g+r", files)):
        if changed:
            yield quoted("chmod", mode, *sorted(changed))


def _group_name(gid: int) -> str:
    with suppress(KeyError):
        return grp.getgrgid(gid).gr_name
    return str(gid)
