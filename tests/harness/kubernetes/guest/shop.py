"""
An application whose containers record when they run, and a client of its Services.

Each container locks its volume until it dies, and records if the lock was taken. So an
overlap is seen however short it is, and whatever the API server says.
"""

import contextlib
import http.client
import threading
from ipaddress import ip_address
from uuid import uuid4

import yaml

from tests.harness.kubernetes.guest.machine import BUSYBOX, SLOWLY
from tests.harness.watching import until
from tests.options import scaled

SERVERS = ("db", "web", "bare")
"""A StatefulSet and a Deployment with a claim each, and a Pod that never restarts."""

JOBS = ("invoice", "migrate")
"""The first finishes in its grace period. The second does not, and may not fail."""

GRACE = round(scaled(60))
"""Seconds: enough for an undo, and for a second container to start beside the first."""

_PROGRAM = """
record() { echo "$0 $1 $HOSTNAME $(date +%T)" >>/shop/journal; }
stop() {
    record signalled
    if [ -e /shop/closed ]; then exit 1; fi
    if [ $0 = invoice ]; then sleep 3; record finished; exit 0; fi
}
trap stop TERM
exec 9>/data/lock
flock -n 9 || record shared
record started
httpd -f -h /data &
while :; do wait; done
"""


class Shop:
    """
    Some of `SERVERS` and `JOBS`, in a namespace of their own.

    :param case: a `KubeletTestCase`.
    :ivar wrong: the answers to the client that were not the Service's own data.
    """

    def __init__(self, case, namespace, parts, grace=GRACE) -> None:
        self._kube, self._guest = case.kube, case.guest
        self._machine = case.first.machine
        self.namespace, self.parts, self._grace = namespace, parts, grace
        self._home = f"/srv/{namespace}"
        self._data = {name: uuid4().hex for name in parts if name in SERVERS}
        self._claims = [name for name in parts if name in {"db", "web"}]
        self._services, self._addresses, self.wrong = {}, [], set()
        self._closed = threading.Event()
        self._client = threading.Thread(target=self._keep_asking, daemon=True)

    def kubectl(self, words, given=""):
        """Run it in the namespace."""
        return self._kube.kubectl("-n", self.namespace, *words.split(), given=given)

    def get(self, resource, group="api/v1"):
        """An object or a list of the namespace; None if it is absent."""
        path = f"/{group}/namespaces/{self.namespace}/{resource}"
        with self._machine.entered():
            return self._kube.request("GET", path.rstrip("/"))

    def prepare(self) -> None:
        """Create the namespace, and volumes with data."""
        self.kubectl(f"create namespace {self.namespace}")
        self._guest.write(f"{self._home}/journal", "")
        for name, data in self._data.items():
            self._guest.write(f"{self._home}/{name}/index.html", data)
        self.kubectl("create -f-", yaml.safe_dump_all(map(self._volume, self._claims)))
        until("it has an account", lambda: self.get("serviceaccounts/default"))

    def open(self) -> None:
        """Wait until the applied `manifest` runs, and start the client."""
        for name in self._data:
            self._services[name] = self.get(f"services/{name}")["spec"]["clusterIP"]
        self.await_running(self.parts)
        self.await_answers()
        self._addresses = [
            ip_address(pod["status"]["podIP"])
            for name in self._data
            for pod in self.pods(name)
        ]
        self._client.start()

    def stop_client(self) -> None:
        """Ask no more."""
        self._closed.set()
        if self._client.is_alive():
            self._client.join()

    def remove(self) -> None:
        """Delete it and the strangers, whose containers now obey SIGTERM."""
        self._guest.sh(f"touch {self._home}/closed")
        self._kube.kubectl("delete", "pods", "--all", "--wait=false")
        self.kubectl(f"delete namespace {self.namespace} --wait=false")

    def journal(self):
        """Lines with the part, the event, the pod and the time."""
        return self._guest.sh(f"cat {self._home}/journal")

    def count(self, name, event):
        """How often the containers of a part have recorded an event."""
        return self.journal().count(f"{name} {event} ")

    def running(self):
        """The parts whose volume is locked."""
        look = "flock -n $part/lock true || echo $part"
        line = f"cd {self._home}; for part in {' '.join(self.parts)}; do {look}; done"
        return set(self._guest.sh(line).split())

    def pods(self, name):
        """Those of a part."""
        return self.get(f"pods?labelSelector=app%3D{name}")["items"]

    def await_running(self, names) -> None:
        """Wait until each part has one pod, and a container that is not to stop."""

        def runs(name):
            states = [
                (pod["status"]["phase"], "deletionTimestamp" in pod["metadata"])
                for pod in self.pods(name)
                if pod["status"]["phase"] != "Failed"
            ]
            if states != [("Running", False)]:
                return False
            events = [e for e in self.journal().splitlines() if e.split()[0] == name]
            return events and " started " in events[-1]

        for name in names:
            until(f"{name} runs", lambda name=name: runs(name), SLOWLY, 2)

    def await_answers(self) -> None:
        """Wait until each Service gives its data, at the address that it had first."""
        until("all Services answer", lambda: self._ask_all() == self._data, SLOWLY, 1)

    def admit_strangers(self) -> None:
        """Give each address that a server had to a pod of another namespace."""
        self._guest.write(f"{self._home}/stranger/index.html", "a stranger")
        for address in self._addresses:
            name = f"stranger-{uuid4().hex[:5]}"
            pod = _object("v1", "Pod", name, **self._template("stranger")["spec"])
            self._guest.assign_next(address)
            self._kube.kubectl("create", "-f-", given=yaml.safe_dump(pod))
            has_it = f"--for=jsonpath={{.status.podIP}}={address}"
            self._kube.kubectl("wait", has_it, f"pod/{name}", f"--timeout={SLOWLY}s")

    def _keep_asking(self) -> None:
        while not self._closed.wait(1):
            self.wrong |= self._ask_all().items() - self._data.items()

    def _ask_all(self):
        answers = {}
        for name, address in self._services.items():
            connection = http.client.HTTPConnection(address, timeout=scaled(1))
            failures = contextlib.suppress(OSError, http.client.HTTPException)
            with self._machine.entered(), contextlib.closing(connection), failures:
                connection.request("GET", "/")
                answers[name] = connection.getresponse().read().decode()
        return answers

    def manifest(self):
        """The YAML of its parts."""
        objects = [self._workload(name) for name in self.parts]
        for name in self._data:
            spec = {"selector": {"app": name}, "ports": [{"port": 80}]}
            objects.append(_object("v1", "Service", name, **spec))
        if "web" in self.parts:
            objects.append(self._claim("web"))
        return yaml.safe_dump_all(objects)

    def _workload(self, name):
        template = self._template(name)
        if name == "bare":
            return _object("v1", "Pod", name, **template["spec"])
        if name in JOBS:
            limit = {"backoffLimit": 0} if name == "migrate" else {}
            return _object("batch/v1", "Job", name, template=template, **limit)
        spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
        if name == "web":
            return _object("apps/v1", "Deployment", name, **spec)
        spec["volumeClaimTemplates"] = [self._claim(name)]
        return _object("apps/v1", "StatefulSet", name, **spec)

    def _template(self, name):
        container = {
            "name": "main",
            "image": BUSYBOX,
            "command": ["/bin/sh", "-c", _PROGRAM, name],
            "volumeMounts": [
                {"name": name, "mountPath": "/data"},
                {"name": "shop", "mountPath": "/shop"},
            ],
        }
        claimed = name in self._claims
        claim = {"persistentVolumeClaim": {"claimName": name}}
        spec = {
            "containers": [container],
            "dnsPolicy": "Default",
            "restartPolicy": "Always" if claimed else "Never",
            "terminationGracePeriodSeconds": self._grace,
            # A StatefulSet replaces the volume that is named like its claim template.
            "volumes": [
                {"name": name, **(claim if claimed else self._directory(name))},
                {"name": "shop", **self._directory("")},
            ],
        }
        return {"metadata": {"labels": {"app": name}}, "spec": spec}

    def _directory(self, name):
        return {
            "hostPath": {"path": f"{self._home}/{name}", "type": "DirectoryOrCreate"}
        }

    def _claim(self, name):
        return _object(
            "v1",
            "PersistentVolumeClaim",
            name,
            accessModes=["ReadWriteOnce"],
            storageClassName=f"{self.namespace}-{name}",
            resources={"requests": {"storage": "1Mi"}},
        )

    def _volume(self, name):
        return _object(
            "v1",
            "PersistentVolume",
            f"{self.namespace}-{name}",
            accessModes=["ReadWriteOnce"],
            storageClassName=f"{self.namespace}-{name}",
            capacity={"storage": "1Mi"},
            **self._directory(name),
        )


def _object(version, kind, name, **spec):
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
