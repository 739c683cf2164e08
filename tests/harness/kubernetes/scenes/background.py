"""The work of kubelets, and steady changes that belong to no mistake."""

import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from itertools import count

from tests.harness.kubernetes.scenes import manifests

NODES = ("node-a", "node-b")
BUSY = ("office", "ci")
"""The namespaces of the steady changes."""

IGNORES_SIGTERM = "example.com/ignores-sigterm"
"""A pod with this annotation takes its whole grace period to end."""

_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
_OFFICE = "/api/v1/namespaces/office"
_BUILDS = "/api/v1/namespaces/ci/configmaps"
_BUILD_TURNS = 5


class EverySecond:
    """A thread that calls a function with the number of the turn."""

    def __init__(self, turn) -> None:
        self._stopping = threading.Event()
        self._pool = ThreadPoolExecutor(1)
        self._outcome = self._pool.submit(self._run, turn)

    def _run(self, turn) -> None:
        for number in count():
            turn(number)
            if self._stopping.wait(1):
                return

    def check(self) -> None:
        """Raise the error that ended it, if one did."""
        if self._outcome.done():
            self._outcome.result()

    def stop(self) -> None:
        """End it."""
        self._stopping.set()
        self._pool.shutdown()
        self.check()


def _now():
    return datetime.now(UTC)  # noqa: TID251 - real time


def _has_ended(metadata):
    """Whether the containers of a pod that is being deleted are gone."""
    deadline = datetime.fromisoformat(metadata["deletionTimestamp"])
    return IGNORES_SIGTERM not in metadata.get("annotations", ()) or deadline < _now()


def _renewal():
    return {"renewTime": f"{_now():%Y-%m-%dT%H:%M:%S.%fZ}"}


class Kubelets:
    """Nodes that report to the API server as kubelets do, but run no containers."""

    def __init__(self, kube) -> None:
        self._request = kube.request
        self._addresses = (f"10.244.{n // 250}.{n % 250 + 1}" for n in count())
        status = {
            "capacity": {"cpu": "8", "memory": "32Gi", "pods": "110"},
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        for node in NODES:
            metadata = {"name": node, "labels": {"kubernetes.io/hostname": node}}
            kube.request("POST", "/api/v1/nodes", metadata=metadata, status=status)
            kube.request("POST", _LEASES, metadata={"name": node}, spec=_renewal())

    def turn(self, number) -> None:
        """Renew one node's lease, and take every bound pod a step further."""
        node = NODES[number % len(NODES)]
        self._request("PATCH", f"{_LEASES}/{node}", spec=_renewal())
        for pod in self._request("GET", "/api/v1/pods")["items"]:
            if "nodeName" in pod["spec"]:
                self._advance(pod)

    def _advance(self, pod) -> None:
        metadata = pod["metadata"]
        path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**metadata)
        phase = pod["status"]["phase"]
        ended = "deletionTimestamp" in metadata and _has_ended(metadata)

        def report(ready, **status) -> None:
            status["conditions"] = [{"type": "Ready", "status": ready}]
            unchanged = {"resourceVersion": metadata["resourceVersion"]}
            self._request("PATCH", f"{path}/status", metadata=unchanged, status=status)

        if phase == "Pending":
            report("True", phase="Running", podIP=next(self._addresses))
        elif phase == "Running" and (ended or pod["spec"]["restartPolicy"] == "Never"):
            report("False", phase="Succeeded")
        elif ended:
            same = {"uid": metadata["uid"]}
            self._request("DELETE", path, gracePeriodSeconds=0, preconditions=same)


class Noise:
    """
    Other people's work. No name is used twice.

    In ``ci`` a ConfigMap without an owner is created and another deleted in each turn.
    ``office`` has edits, new ConfigMaps that stay, rollouts and a CronJob.
    """

    def __init__(self, kube) -> None:
        self._request = kube.request
        for namespace in BUSY:
            kube.kubectl("create", "namespace", namespace)
        given = manifests.application("wiki") + manifests.CRON_JOB
        kube.kubectl("create", "-n=office", "-f-", given=given)

    def turn(self, number) -> None:
        """Make the changes that are due."""
        request = self._request
        assert request("POST", _BUILDS, metadata={"name": f"build-{number}"})
        if number >= _BUILD_TURNS:
            assert request("DELETE", f"{_BUILDS}/build-{number - _BUILD_TURNS}")
        if number % 3 == 0:
            data = {"turn": str(number)}
            assert request("PATCH", f"{_OFFICE}/configmaps/wiki", data=data)
        if number % 7 == 0:
            note = {"name": f"note-{number}"}
            assert request("POST", f"{_OFFICE}/configmaps", metadata=note)
        if number % 13 == 0:
            template = {"metadata": {"annotations": {"turn": str(number)}}}
            path = "/apis/apps/v1/namespaces/office/deployments/wiki"
            assert request("PATCH", path, spec={"template": template})
