"""Applications, and the mistake by which each is lost."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

from tests.harness.kubernetes.control_plane import SETTLING
from tests.harness.kubernetes.scenes import manifests
from tests.harness.kubernetes.scenes.background import IGNORES_SIGTERM
from tests.harness.watching import until


class Scene:
    """
    An application in namespaces of its own.

    :cvar pods: how many it runs.
    :cvar pods_left: how many run after the mistake; None if its end is not awaited.
    """

    name = ""
    namespaces: tuple[str, ...] = ()
    pods = 2
    pods_left = 0

    def __init__(self, kube, directory) -> None:
        self.kube = kube
        self.directory = directory / self.name
        self.parts = [self]

    def kubectl(self, *words, given=""):
        """Run kubectl in the first namespace."""
        return self.kube.kubectl(f"-n={self.namespaces[0]}", *words, given=given)

    def manifests(self, version):
        """The application's YAML."""
        return manifests.application("web", version)

    def install(self) -> None:
        """Create the namespaces and version 1."""
        for namespace in self.namespaces:
            self.kubectl("create", "namespace", namespace)
        self.deploy(1)

    def deploy(self, version) -> None:
        """Install or upgrade the application."""
        self.kubectl("apply", "-f-", given=self.manifests(version))

    def precede(self) -> None:
        """Do rightful work just before the mistake."""

    def blunder(self) -> None:
        """Make the mistake."""
        raise NotImplementedError

    def await_pods(self, number, version=1) -> None:
        """Wait until so many pods of a version run, and there are no others."""
        path = f"/api/v1/namespaces/{self.namespaces[0]}/pods"

        def running():
            return [
                pod["status"]["phase"] == "Running"
                and "deletionTimestamp" not in pod["metadata"]
                and pod["spec"]["containers"][0]["image"] == f"app:{version}"
                for pod in self.kube.request("GET", path)["items"]
            ] == [True] * number

        until(f"{self.name} has {number} pods of {version}", running, SETTLING, 0.5)

    def define(self, kind, scope) -> None:
        """Create a CRD."""
        self.kubectl("apply", "-f-", given=manifests.definition(kind, scope))
        path = f"--raw=/apis/example.com/v1/{kind.lower()}s"
        until("it is served", lambda: not self.kube.attempt("get", path).returncode)

    def adopt(self, owner, dependent) -> None:
        """Make one object the controller of another, as an operator does."""
        found = json.loads(self.kubectl("get", owner, "-o=json"))
        reference = {
            "apiVersion": found["apiVersion"],
            "kind": found["kind"],
            "name": found["metadata"]["name"],
            "uid": found["metadata"]["uid"],
            "controller": True,
        }
        patch = json.dumps({"metadata": {"ownerReferences": [reference]}})
        self.kubectl("patch", dependent, f"--patch={patch}")


class DeletedFile(Scene):
    """Three applications with cluster roles."""

    name = "delete-f"
    namespaces = ("shop",)
    pods = 6

    def manifests(self, version):
        """All three, in one file."""
        return "".join(
            manifests.application(name, version) + manifests.roles(name, "shop")
            for name in ("cart", "search", "pay")
        )

    def precede(self) -> None:
        """Add a Secret, which an undo to an earlier revision would lose."""
        self.kubectl("apply", "-f-", given=manifests.secret("newer"))

    def blunder(self) -> None:
        """Type ``delete`` for ``apply``."""
        given = self.manifests(1) + manifests.secret("newer")
        self.kubectl("delete", "-f-", given=given)


class Pruned(Scene):
    """Three applications with one label."""

    name = "prune"
    namespaces = ("blog",)
    pods = 6
    pods_left = 2

    def manifests(self, version):
        """All three."""
        names = ("posts", "comments", "feed")
        return "".join(manifests.application(name, version) for name in names)

    def blunder(self) -> None:
        """Apply only one of them, and prune the rest."""
        given = manifests.application("posts")
        self.kubectl("apply", "--prune", "-l=set=apps", "-f-", given=given)


class Uninstalled(Scene):
    """A release of Helm with a cluster role."""

    name = "helm"
    namespaces = ("chat",)

    def install(self) -> None:
        """Write the chart, and give the release two revisions."""
        (self.directory / "templates").mkdir(parents=True)
        chart = "{apiVersion: v2, name: chat, version: 1.0.0}"
        (self.directory / "Chart.yaml").write_text(chart)
        (self.directory / "templates/all.yaml").write_text(
            manifests.application("chat", "{{ .Values.version }}")
            + manifests.roles("chat", "chat")
        )
        self._helm("install", 0, "--create-namespace")
        self.deploy(1)

    def deploy(self, version) -> None:
        """Upgrade, which Helm refuses unless the release's state is ``deployed``."""
        self._helm("upgrade", version)

    def _helm(self, verb, version, *flags) -> None:
        value = f"--set=version={version}"
        self.kube.helm(verb, "chat", str(self.directory), "-n=chat", value, *flags)

    def blunder(self) -> None:
        """Uninstall it."""
        self.kube.helm("uninstall", "chat", "-n=chat")


class DeletedAll(Scene):
    """An application with a database."""

    name = "delete-all"
    namespaces = ("games",)
    pods = 3

    def manifests(self, version):
        """A Deployment and a StatefulSet."""
        return super().manifests(version) + manifests.database(version)

    def blunder(self) -> None:
        """Delete the pods first, which are replaced, and then their owners."""
        self.kubectl("delete", "all", "--all")


class DeletedDefinition(Scene):
    """Custom resources in two namespaces. One of them owns a Deployment."""

    name = "crd"
    namespaces = ("east", "west")

    def install(self) -> None:
        """Begin with the CRD."""
        self.define("Widget", "Namespaced")
        super().install()
        self.adopt("widget/one", "deployment/web")

    def deploy(self, version) -> None:
        """Write the resources too."""
        super().deploy(version)
        names = ("one", "two")
        given = "".join(manifests.resource("Widget", name, version) for name in names)
        for namespace in self.namespaces:
            self.kube.kubectl("apply", f"-n={namespace}", "-f-", given=given)

    def blunder(self) -> None:
        """Delete the CRD."""
        self.kubectl("delete", "crd/widgets.example.com")


class Recreated(DeletedAll):
    """An application with a database, and a Secret that is in no manifest."""

    name = "recreated"
    namespaces = ("bank",)
    pods_left = 3

    def precede(self) -> None:
        """Add the Secret."""
        self.kubectl("apply", "-f-", given=manifests.secret("by-hand"))

    def blunder(self) -> None:
        """Delete the namespace, and deploy again. ``db-0`` gets another node."""
        where = ("get", "pod/db-0", "-o=jsonpath={.spec.nodeName}")
        node = self.kubectl(*where)
        self.kubectl("delete", "namespace/bank")
        self.kubectl("cordon", node)
        self.install()
        self.await_pods(self.pods)
        self.kubectl("uncordon", node)
        assert self.kubectl(*where) != node


class DeletedOwner(Scene):
    """A namespace that a cluster-wide resource owns. Its pods take 30 s to end."""

    name = "owner"
    namespaces = ("team",)

    def install(self) -> None:
        """Create the owner too."""
        self.define("Tenant", "Cluster")
        super().install()
        self.kubectl("create", "-f-", given=manifests.resource("Tenant", "acme"))
        self.adopt("tenant/acme", "namespace/team")

    def precede(self) -> None:
        """Make the pods slow."""
        self.kubectl("annotate", "pods", "--all", f"{IGNORES_SIGTERM}=yes")

    def blunder(self) -> None:
        """Delete the owner. The garbage collector deletes the namespace."""
        self.kubectl("delete", "tenant/acme")
        self.kubectl("wait", "namespace/team", "--for=delete", f"--timeout={SETTLING}s")


class Terminating(DeletedAll):
    """A namespace whose deletion is undone while its pods take 30 s to end."""

    name = "terminating"
    namespaces = ("school",)
    pods_left = None
    precede = DeletedOwner.precede

    def blunder(self) -> None:
        """Delete the namespace, and notice that up to 40 s later."""
        self.kubectl("delete", "namespace/school", "--wait=false")
        time.sleep(next(self._delays))

    _delays = cycle((8, 0, 29, 1, 31, 2, 33, 20, 35, 3))


class Together:
    """Several scenes at the same moment, which are then one incident."""

    name = "together"

    def __init__(self, scenes) -> None:
        self.parts = scenes
        self.pods = [scene.pods for scene in scenes]
        self.pods_left = [scene.pods_left for scene in scenes]

    def precede(self) -> None:
        """See `Scene.precede`."""
        for scene in self.parts:
            scene.precede()

    def blunder(self) -> None:
        """Make all mistakes."""
        with ThreadPoolExecutor(len(self.parts)) as pool:
            list(pool.map(lambda scene: scene.blunder(), self.parts))

    def await_pods(self, numbers) -> None:
        """Wait until each has its number."""
        for scene, number in zip(self.parts, numbers, strict=True):
            scene.await_pods(number)


SCENES = (
    DeletedFile,
    Pruned,
    Uninstalled,
    DeletedAll,
    DeletedDefinition,
    Recreated,
    DeletedOwner,
)
