"""Runs the control plane of Kubernetes on loopback, on any etcd. It has no kubelets."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import shutil
import subprocess
from base64 import b64encode
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from simulation.certificates import trusting
from tests.harness.children import dying_with_parent
from tests.harness.machines.network import HERE, Machine
from tests.harness.nodes.cluster_node import Tls
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = ["CONTROLLERS", "SCHEDULER", "SETTLING", "Kubernetes", "kubernetes_missing"]

CONTROLLERS = "kube-controller-manager"
SCHEDULER = "kube-scheduler"

SETTLING = scaled(240)
"""Seconds: the longest that a start may take, or the controllers to do something."""

_PROGRAMS = ("kube-apiserver", CONTROLLERS, SCHEDULER, "kubectl", "helm")
_PATH = f"{ROOT / 'build/kubernetes/bin'}:{os.environ['PATH']}"


def kubernetes_missing() -> str | None:
    """Why tests of Kubernetes are skipped."""
    found = all(shutil.which(each, path=_PATH) for each in _PROGRAMS)
    return None if found else "no Kubernetes: run scripts/fetch kubernetes"


class Kubernetes:
    """
    An API server and its clients. Their logs are in the directory.

    :param directory: is made.
    :param machine: where they run.
    :ivar variables: the environment in which kubectl knows this server and no other.
    """

    def __init__(self, directory: Path, machine: Machine = HERE) -> None:
        directory.mkdir()
        self._machine = machine
        self._directory = directory
        self._tls = Tls.make(directory)
        [self._port] = free_ports(1)
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._trust = trusting(directory / "ca.crt")
        self._token = token = os.urandom(16).hex()
        (directory / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        server = {
            "server": f"https://127.0.0.1:{self._port}",
            "certificate-authority": str(directory / "ca.crt"),
        }
        self._config = self._write(
            "kubeconfig",
            clusters=[{"name": "test", "cluster": server}],
            users=[{"name": "admin", "user": {"token": token}}],
            contexts=[{"name": "it", "context": {"cluster": "test", "user": "admin"}}],
            **{"current-context": "it"},
        )
        self.variables = {
            "KUBECONFIG": self._config,
            "HOME": str(directory),
            "PATH": _PATH,
        }
        self.replace_encryption_key()

    def replace_encryption_key(self) -> None:
        """From its next start on, the API server has only a new key for Secrets."""
        key = {
            "name": os.urandom(4).hex(),
            "secret": b64encode(os.urandom(32)).decode(),
        }
        providers = [{"secretbox": {"keys": [key]}}]
        self._encryption = self._write(
            "encryption",
            apiVersion="apiserver.config.k8s.io/v1",
            kind="EncryptionConfiguration",
            resources=[{"resources": ["secrets"], "providers": providers}],
        )

    def serve(self, endpoints: Sequence[str], tls: Tls | None, *flags: str) -> None:
        """
        Start the API server, which encrypts Secrets, and wait until it is ready.

        :param endpoints: of etcd, as ``host:port``.
        :param tls: of etcd.
        """
        own, scheme = self._directory, "http" if tls is None else "https"
        if tls is not None:
            flags += (
                f"--etcd-cafile={tls.directory / 'ca.crt'}",
                f"--etcd-certfile={tls.directory / 'leaf.crt'}",
                f"--etcd-keyfile={tls.directory / 'leaf.key'}",
            )
        process = self.start(
            "kube-apiserver",
            f"--etcd-servers={','.join(f'{scheme}://{each}' for each in endpoints)}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",  # the others refuse loopback
            f"--secure-port={self._port}",
            f"--tls-cert-file={own / 'leaf.crt'}",
            f"--tls-private-key-file={own / 'leaf.key'}",
            f"--token-auth-file={own / 'tokens'}",
            "--authorization-mode=RBAC",
            f"--service-account-issuer=https://127.0.0.1:{self._port}",
            f"--service-account-key-file={own / 'leaf.crt'}",
            f"--service-account-signing-key-file={own / 'leaf.key'}",
            "--service-cluster-ip-range=10.96.0.0/16",
            f"--encryption-provider-config={self._encryption}",
            *flags,
        )

        def ready() -> bool:
            assert process.poll() is None, self.output("kube-apiserver")[-4000:]
            return self.attempt("get", "--raw=/readyz").returncode == 0

        until("the API server is ready", ready, SETTLING, 1.0)

    def control(self, *flags: str) -> None:
        """Start the default controllers."""
        self.start(
            CONTROLLERS,
            f"--kubeconfig={self._config}",
            "--secure-port=0",
            "--leader-elect=false",
            f"--root-ca-file={self._directory / 'ca.crt'}",
            f"--flex-volume-plugin-dir={self._directory / 'plugins'}",
            *flags,
        )

    def schedule(self) -> subprocess.Popen[bytes]:
        """Start the scheduler."""
        flags = ("--secure-port=0", "--leader-elect=false")
        return self.start(SCHEDULER, f"--kubeconfig={self._config}", *flags)

    def start(self, program: str, *words: str) -> subprocess.Popen[bytes]:
        """Start one of the programs. Only one of each runs in this way."""
        assert program not in self._processes
        with (self._directory / f"{program}.log").open("ab") as log:
            self._processes[program] = subprocess.Popen(
                dying_with_parent(self._machine.command(program, *words)),
                env=self.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        return self._processes[program]

    def output(self, program: str) -> str:
        """What it has printed."""
        return (self._directory / f"{program}.log").read_text()

    def stop(self, program: str) -> None:
        """Kill it."""
        with self._processes.pop(program) as process:
            process.kill()

    def close(self) -> None:
        """Kill all."""
        for each in list(self._processes):
            self.stop(each)

    def attempt(self, *words: str, given: str = "") -> subprocess.CompletedProcess[str]:
        """Run kubectl, which reads what is given."""
        return self._run("kubectl", *words, given=given)

    def _run(self, *words: str, given: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._machine.command(*words),
            env=self.variables,
            input=given,
            capture_output=True,
            text=True,
            timeout=SETTLING,
            check=False,
        )

    def kubectl(self, *words: str, given: str = "") -> str:
        """Run kubectl, which has to succeed; what it printed."""
        done = self.attempt(*words, given=given)
        assert done.returncode == 0, done
        return done.stdout

    def helm(self, *words: str) -> str:
        """Run Helm, which has to succeed; what it printed."""
        done = self._run("helm", *words)
        assert done.returncode == 0, done
        return done.stdout

    def request(self, method: str, path: str, **body: object) -> dict[str, Any] | None:
        """
        Call the API from this machine, at a fraction of the cost of kubectl.

        :return: None if the object is absent, or was changed meanwhile.
        """
        kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
        headers = {
            "Authorization": f"Bearer {self._token}",
            "Content-Type": f"application/{kind}",
            "User-Agent": "robot",
        }
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self._port, timeout=SETTLING, context=self._trust
        )
        with contextlib.closing(connection):
            connection.request(method, path, json.dumps(body) if body else "", headers)
            response = connection.getresponse()
            answer: dict[str, Any] = json.load(response)
        if response.status in {http.HTTPStatus.NOT_FOUND, http.HTTPStatus.CONFLICT}:
            return None
        assert response.status < http.HTTPStatus.MULTIPLE_CHOICES, answer
        return answer

    def _write(self, name: str, **document: Any) -> str:  # noqa: ANN401 - JSON
        (path := self._directory / name).write_text(json.dumps(document))
        return str(path)
