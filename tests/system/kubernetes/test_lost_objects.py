"""A real Kubernetes loses objects, and the commands of its page bring them back."""

from __future__ import annotations

import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

from tests.harness.kubernetes.control_plane import (
    SETTLING,
    Kubernetes,
    kubernetes_missing,
)
from tests.harness.machines.network import HERE
from tests.harness.manual.pages import Reader, shell_at
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command
from tests.harness.watching import until
from tests.options import long

SHOP = """
apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {word: swordfish}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  csi: {driver: none.example.com, volumeHandle: disk}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
"""
WIDGET = """
apiVersion: example.com/v1
kind: Widget
metadata: {name: one, finalizers: [example.com/hold]}
"""
PRICE = """---
apiVersion: v1
kind: ConfigMap
metadata: {{name: price-{0:02}, labels: {{kind: price}}}}
data: {{cents: "{0}"}}
"""
KINDS = "configmaps,secrets,services,deployments,replicasets,pvc,widgets"
INCIDENT = "--kubernetes --revision REVISION --until UNTIL"


class Shop:
    """Tests of a namespace, for a case with ``kube``, ``node`` and ``compact``."""

    def typed(self, line: str) -> subprocess.CompletedProcess[str]:
        """A shell on the node, which keeps what was last printed."""
        node = self.node
        done = shell_at(HERE, node.root, node.environment())(f"{line} -c {node.config}")
        self.printed = done.stdout
        return done

    def shop(self, *words: str, given: str = "") -> str:
        """Run kubectl in the namespace."""
        return self.kube.kubectl("--namespace=shop", *words, given=given)

    def await_field(self, name: str, path: str, value: str) -> None:
        """Wait until an object has a value."""
        wanted = f"--for=jsonpath={{{path}}}={value}"
        self.shop("wait", name, wanted, f"--timeout={SETTLING}s")

    def objects(self, kinds: str) -> dict[str, Any]:
        """What the objects of the namespace are, by kind and name."""
        items = json.loads(self.shop("get", kinds, "--output=json"))["items"]
        for each in items:
            del each["metadata"]["resourceVersion"]
            each.pop("status", None)
        return {f"{e['kind']}/{e['metadata']['name']}": e for e in items}

    def fill(self) -> dict[str, Any]:
        """Start the controllers, and make objects of many kinds."""
        self.kube.control()
        self.shop("create", "-f-", given=SHOP)
        self.shop("wait", "crd/widgets.example.com", "--for=condition=Established")
        self.shop("create", "-f-", given=WIDGET)
        self.await_field("deployment/web", ".status.replicas", "2")
        self.await_field("pvc/data", ".status.phase", "Bound")
        return self.objects(KINDS)

    def begin_deletion(self) -> None:
        """Delete the namespace, as far as the widget's finalizer allows."""
        self.shop("delete", "namespace", "shop", "--wait=false")
        waits = "--for=condition=NamespaceFinalizersRemaining"
        self.shop("wait", "namespace/shop", waits, f"--timeout={SETTLING}s")
        self.assertIn(
            "deletionTimestamp", self.objects(KINDS)["Widget/one"]["metadata"]
        )

    def delete(self) -> None:
        """Delete all of it."""
        self.begin_deletion()
        free = '--patch={"metadata": {"finalizers": null}}'
        self.shop("patch", "widget/one", "--type=merge", free)
        self.shop("wait", "namespace/shop", "--for=delete", f"--timeout={SETTLING}s")
        self.await_field("pv/disk", ".status.phase", "Released")
        self.assertEqual(self.objects(KINDS), {})

    def test_namespace(self) -> None:
        """All its objects return as they were, and no others."""
        kubectl = self.kube.kubectl
        kubectl("create", "namespace", "shop-2")
        for each in ("shop", "kept"):
            kubectl("create", "configmap", each, "-n=shop-2")
        kubectl("create", "clusterrole", "shop", "--verb=get", "--resource=pods")
        before = self.fill()
        self.delete()
        kubectl("delete", "configmap/shop", "clusterrole/shop", "-n=shop-2")
        others = ("get", "configmaps,serviceaccounts", "-n=shop-2", "-o=json")
        untouched = kubectl(*others)
        # Those deletes are part of the incident, whose command would undo them too.
        self.restore_namespace(before, "--namespace shop --revision REVISION")
        self.assertEqual(kubectl(*others), untouched)
        self.assertEqual(kubectl("get", "clusterrole/shop", "--ignore-not-found"), "")

    def test_terminating_namespace(self) -> None:
        """A delete that waits for a finalizer is called off."""
        before = self.fill()
        self.begin_deletion()
        self.restore_namespace(before, INCIDENT)

    def restore_namespace(self, before: dict[str, Any], options: str) -> None:
        """Follow the page. The controllers have to keep the objects, and use them."""
        reader = Reader(self, "kubernetes")
        self.compact()
        reader.type_next(self.typed)
        undo = r"undo: .* --revision (\d+) --until (\d+) -c "
        [(good, last)] = re.findall(undo, self.printed)
        reader.blanks = {INCIDENT: options, "REVISION": good, "UNTIL": last}
        reader.type_next(self.typed)
        preview, _, _ = self.printed.partition("Go on?")
        for words in ("from the backups", "1 ReplicaSet", "1 Widget", "1 secrets"):
            self.assertIn(words, preview)
        self.assertNotRegex(preview, "WARNING|STOP")
        self.assertEqual(self.objects(KINDS), before)

        # The garbage collector is at work when it has deleted an orphan.
        self.shop("create", "-f-", given=PRICE.format(1))
        owner = {"apiVersion": "v1", "kind": "Secret", "name": "none", "uid": "none"}
        orphan = json.dumps({"metadata": {"ownerReferences": [owner]}})
        self.shop("patch", "configmap/price-01", f"--patch={orphan}")
        self.shop(
            "wait", "configmap/price-01", "--for=delete", f"--timeout={SETTLING}s"
        )
        self.await_field("pv/disk", ".status.phase", "Bound")
        address = before["Service/web"]["spec"]["clusterIP"]
        until(
            "the address is allocated",
            lambda: f"/{address}\n" in self.shop("get", "ipaddresses", "-o=name"),
            SETTLING,
            1.0,
        )
        time.sleep(60)  # for any slower controller
        self.assertEqual(self.objects(KINDS), before)
        self.assertEqual(len(self.objects("pods")), 2)
        self.shop("scale", "deployment/web", "--replicas=3")
        self.await_field("deployment/web", ".status.replicas", "3")


@long
class AgentTests(Shop, AgentTestCase):
    """An agent beside a plain etcd. Custom resources are stored as CBOR."""

    if kubernetes_missing():
        skip = kubernetes_missing()

    def setUp(self) -> None:
        """Start them, and the API server."""
        (self.node,) = self.guarded(*self.plain())
        self.kube = Kubernetes(Path(self.mktemp()).absolute())
        self.addCleanup(self.kube.close)
        cbor = "--feature-gates=CBORServingAndStorage=true"
        self.kube.serve([self.node.endpoint], None, cbor)
        self.shop("create", "namespace", "shop")

    def compact(self) -> None:
        """Leave the past to the backups."""
        self.stored(revision := self.put("mark", "x"), self.node)
        self.ctl("compact", "--physical", str(revision))


@long
class KubernetesTests(Shop, LogCase):
    """Three nodes with TLS serve an API server, which has a namespace ``shop``."""

    if kubernetes_missing():
        skip = kubernetes_missing()

    def setUp(self) -> None:
        """As with kubeadm, e2d does not compact."""
        self.certificates = self.tls()
        self.nodes = self.backed_up(
            tls=self.certificates,
            snapshot={**self.directory(), **LOGGED},
            compactionInterval="0s",
        ).found()
        self.node = self.nodes[0]
        self.stored(self.revision(), *self.nodes)
        self.kube = Kubernetes(Path(self.mktemp()).absolute())
        self.addCleanup(self.kube.close)
        self.serve()
        self.shop("create", "namespace", "shop")

    def serve(self) -> None:
        """Start the API server."""
        self.kube.serve([each.endpoint for each in self.nodes], self.certificates)

    def revision(self) -> int:
        """Write a key, and return its revision."""
        answer = json.loads(self.node.ctl("put", "mark", "x", "-w", "json"))
        return int(answer["header"]["revision"])

    def compact(self) -> None:
        """Leave the past to the backups."""
        self.stored(revision := self.revision(), *self.nodes)
        self.node.ctl("compact", "--physical", str(revision))

    def test_objects(self) -> None:
        """A running watch sees them return. What was made meanwhile is untouched."""
        self.shop("create", "-f-", given="".join(map(PRICE.format, range(1, 13))))
        before = self.objects("configmaps")
        watch = self.kube.start(
            "kubectl", "get", "configmaps", "-n=shop", "-w", "--output-watch-events"
        )

        def seen(event: str) -> list[str]:
            return re.findall(rf"{event} +(\S+)", self.kube.output("kubectl"))

        until("kubectl watches", lambda: len(seen("ADDED")) == len(before), SETTLING)
        self.shop("delete", "configmaps", "--selector=kind=price")
        self.shop("create", "-f-", given=PRICE.format(13))
        made = self.objects("configmaps")
        raw = ("get", "/registry/configmaps/shop/price-13", "-w", "json")
        untouched = json.loads(self.node.ctl(*raw))["kvs"]
        self.compact()

        self.typed("e2d keys history --prefix /registry/configmaps/shop/")
        [good] = re.findall(r"--revision (\d+)", self.printed)
        self.typed(
            f"e2d keys restore --prefix /registry/configmaps/shop/ --revision {good}"
        )
        self.assertIn("from the backups", self.printed)

        names = [f"price-{number:02}" for number in range(1, 13)]
        until("it sees them", lambda: seen("ADDED") == [*names, "price-13", *names])
        self.assertEqual((seen("DELETED"), seen("MODIFIED")), (names, []))
        self.assertIsNone(watch.poll())
        self.assertEqual(self.objects("configmaps"), {**before, **made})
        self.assertEqual(json.loads(self.node.ctl(*raw))["kvs"], untouched)

    def test_secret_without_its_key(self) -> None:
        """Lists of Secrets fail until the restore is undone."""
        self.shop("create", "secret", "generic", "password", "--from-literal=a=b")
        revision = self.revision()
        self.shop("delete", "secret", "password")
        self.kube.stop("kube-apiserver")
        self.kube.replace_encryption_key()
        self.serve()

        words = ("/registry/secrets/shop/password", f"--revision={revision}")
        done = command(self.node, "keys", "restore", *words, "--yes", "--json")

        def lists() -> bool:
            return self.kube.attempt("get", "secrets", "-A").returncode == 0

        until("lists fail", lambda: not lists(), SETTLING, 1.0)
        self.assertEqual(self.typed(json.loads(done.out)["undo"]).returncode, 0)
        until("lists work", lists, SETTLING, 1.0)
