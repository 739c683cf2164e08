"""``--until``, the root, and references between objects, on a real etcd."""

import re
import shlex

from tests.harness.etcd.histories import b64
from tests.harness.etcd.lines import newest
from tests.harness.snapshots.restores import command
from tests.harness.snapshots.undoing import UndoCase
from tests.options import long
from tests.undo.documents import claim, stored, volume

ROOT = b"/clusters/blue/"
CRD = "apiextensions.k8s.io/customresourcedefinitions/tenants.a.io"
ALL = "--kubernetes"


OBJECTS = {
    "namespaces/kube-system": stored("Namespace", "system"),
    "namespaces/blog": stored("Namespace", "blog"),
    "namespaces/shop": stored("Namespace", "shop", "Tenant/acme"),
    CRD: stored("CustomResourceDefinition", "crd"),
    "a.io/tenants/acme": stored("Tenant", "acme"),
    "deployments/shop/web": stored("Deployment", "web"),
    "pods/shop/web": stored("Pod", "pod", "Deployment/web"),
    "cronjobs/blog/cron": stored("CronJob", "cron"),
    "jobs/blog/job": stored("Job", "job", "CronJob/cron"),
    "pods/blog/job": stored("Pod", "run", "Job/job"),
    "configmaps/blog/a": stored("ConfigMap", "a"),
    "configmaps/blog/ci-1": stored("ConfigMap", "ci"),
    "configmaps/shop/b": stored("ConfigMap", "b"),
    "events/shop/e": stored("Event", "e"),
    "secrets/shop/sh.helm.release.v1.web.v1": b"k8s:enc:deployed",
}


class ObjectsCase(UndoCase):
    """Names of objects are keys without the root."""

    def put(self, objects):
        """Write objects, and return the revision."""
        return self.write({ROOT + name.encode(): objects[name] for name in objects})

    def remove(self, *prefixes):
        """Delete objects, and return the revision."""
        return max(self.delete(ROOT + prefix.encode()) for prefix in prefixes)

    def objects(self):
        """All objects."""
        found = self.content(ROOT)
        return {key.removeprefix(ROOT).decode(): found[key] for key in found}

    def version(self, name):
        """How often an object was put since its creation."""
        found = self.gateway.call("/v3/kv/range", key=b64(ROOT + name.encode()))
        return int(found["kvs"][0]["version"])

    def follow(self, text) -> None:
        """Run all restores that a text advises."""
        lines = re.findall("e2d keys (restore .*)", text)
        self.assertTrue(lines, text)
        for line in lines:
            self.keys(*shlex.split(line), "--yes")

    def warnings(self, *words):
        """The warnings in the preview of a restore to the good revision."""
        told = self.told("restore", *words, self.good, "--dry-run")
        return [text for text in told["warnings"] if text.startswith("WARNING")]


class UntilTests(ObjectsCase):
    """Which keys are written."""

    def setUp(self) -> None:
        """Start a node with the objects."""
        self.begin_without_log(newest())
        self.good = f"--revision={self.put(OBJECTS)}"

    def mistake(self):
        """Returns the options that undo it, and the objects as they are after that."""
        self.remove("deployments/", "pods/", "jobs/", "events/", "configmaps/blog/")
        last = self.put(
            {
                "a.io/tenants/acme": stored("Tenant", "acme", deletionTimestamp="now"),
                "configmaps/blog/a": stored("ConfigMap", "again"),
                "configmaps/blog/new": stored("ConfigMap", "new"),
                "cronjobs/blog/cron": stored("CronJob", "cron", spec="edited"),
            }
        )
        self.remove("configmaps/shop/b")
        back = ("deployments/shop/web", "a.io/tenants/acme")
        old = {name: OBJECTS[name] for name in (*back, "configmaps/blog/a")}
        exclude = f"--exclude={ROOT.decode()}configmaps/blog/ci-"
        return [ALL, self.good, f"--until={last}", exclude], self.objects() | old

    def test_and_its_undo(self) -> None:
        """Both write only what the span deleted, and delete another UID first."""
        words, expected = self.mistake()
        before = self.objects()
        done = self.told("restore", *words, "--overwrite", "--yes")
        self.assertEqual(self.objects(), expected)
        self.assertEqual((done["routine"], done["derived"]), (3, 1))
        (warning,) = done["warnings"]
        self.assertIn("--until cuts an incident", warning)
        self.assertEqual(self.version("configmaps/blog/a"), 1)
        self.assertEqual(self.version("a.io/tenants/acme"), 3)
        newer = {"configmaps/blog/new": b"edited", "configmaps/shop/c": b"new"}
        self.put(newer)
        self.follow(done["undo"])
        self.assertEqual(self.objects(), before | newer)

    @long
    def test_from_snapshots(self) -> None:
        """Two states are enough, also after a run that has put back only the owner."""
        command(self.node, "snapshot", "save")
        self.node.ctl("compact", "--physical", str(self.gateway.put("other", "x")))
        words, expected = self.mistake()
        self.node.ctl("compact", "--physical", words[2].removeprefix("--until="))
        command(self.node, "snapshot", "save")
        self.node.ctl("compact", "--physical", str(self.gateway.put("other", "x")))
        counts = self.told("diff", *words)["counts"]
        self.assertEqual(counts, {"deleted": 1, "changed": 2, "added": 0, "own": 0})
        self.put({"deployments/shop/web": OBJECTS["deployments/shop/web"]})
        done = self.told("restore", *words, "--overwrite", "--yes")
        self.assertEqual((done["source"], self.objects()), ("store", expected))

    @long
    def test_undo_leaves_unwritten(self) -> None:
        """A recreated object that the restore has left keeps its later changes."""
        self.mistake()
        before = self.objects()
        done = self.told("restore", ALL, self.good, "--yes")
        self.assertIn("configmaps/shop/b", self.objects())
        newer = {"configmaps/blog/a": stored("ConfigMap", "again", spec="edited")}
        self.put(newer)
        self.follow(done["undo"])
        self.assertEqual(self.objects(), before | newer)

    @long
    def test_plain_keys(self) -> None:
        """They have spans and exclusions too."""
        good = self.write({b"/k/%d" % number: b"old" for number in range(5)})
        last = max(map(self.delete, (b"/k/0", b"/k/1", b"/k/2")))
        self.delete(b"/k/3")
        self.write(dict.fromkeys((b"/k/1", b"/k/4", b"/k/5"), b"new"))
        before = self.content(b"/k/")
        words = (f"--revision={good}", f"--until={last}", "--exclude=/k/2")
        done = self.told("restore", "--prefix=/k/", *words, "--overwrite", "--yes")
        self.assertEqual(
            self.content(b"/k/"), before | {b"/k/0": b"old", b"/k/1": b"old"}
        )
        self.follow(done["undo"])
        self.assertEqual(self.content(b"/k/"), before)

    @long
    def test_kept_history(self) -> None:
        """The preview names Helm's changed Secret, with the command for it."""
        self.put({"secrets/shop/sh.helm.release.v1.web.v1": b"k8s:enc:uninstalled"})
        last = self.remove("deployments/")
        said = self.keys("restore", ALL, self.good, f"--until={last}", "--yes").out
        self.follow(said[said.index("--keep-history") : said.index("To undo this")])
        self.assertEqual(self.objects(), OBJECTS)

    @long
    def test_roots(self) -> None:
        """Several need a choice, which the printed commands repeat."""
        self.write({b"/namespaces/kube-system": b"x"})
        self.remove("configmaps/")
        words = ("restore", "--namespace=shop", "--namespace=blog", self.good, "--yes")
        self.assertIn("--prefix: / or /clusters/blue/", self.keys(*words, code=2).err)
        done = self.told(*words, "--prefix=/clusters/blue")
        self.assertEqual(self.objects(), OBJECTS)
        self.assertIn("shop --namespace blog --prefix /clusters/blue/", done["undo"])

    @long
    def test_root_in_backups(self) -> None:
        """It is found when etcd has no trace of it."""
        command(self.node, "snapshot", "save")
        self.node.ctl("compact", "--physical", str(self.remove("")))
        self.keys("restore", ALL, self.good, "--yes")
        derived = {"events/shop/e", "pods/shop/web", "pods/blog/job"}
        self.assertEqual(OBJECTS.keys() - self.objects().keys(), derived)

    @long
    def test_refusals(self) -> None:
        """Each says what is wrong."""
        for words, code, said in (
            (["--overwrite"], 2, "every newer object"),
            (["--until=1"], 2, "is before revision"),
            (["--until=9999"], 1, "in the future"),
            (["--back-to=9"], 2, "needs the --until"),
            (["--exclude=pods/"], 2, "not below"),
            (["--namespace=shpo", "--namespace=shop"], 1, "no namespace shpo"),
        ):
            done = self.keys("restore", ALL, self.good, "--yes", *words, code=code)
            self.assertIn(said, done.err)


@long
class ReferenceTests(ObjectsCase):
    """The preview says what Kubernetes will do, and its commands prevent that."""

    def setUp(self) -> None:
        """Start a node with the objects."""
        self.begin_without_store(newest())
        self.good = f"--revision={self.put(OBJECTS)}"

    def test_owner_gone(self) -> None:
        """The commands bring all that the owner needs, for any kind of selection."""
        self.remove("namespaces/shop", "a.io/", CRD)
        key = ROOT.decode() + "namespaces/shop"
        (warning,) = self.warnings("--namespace=shop")
        self.assertIn(f"will delete {key}", warning)
        self.assertEqual(self.warnings(key), [warning])
        self.assertEqual(self.warnings("--prefix", key[:-4]), [warning])
        self.follow(warning)
        self.assertEqual(self.warnings("--namespace=shop"), [])
        self.assertIn(CRD, self.objects())

    def test_encrypted_owner(self) -> None:
        """It is known by its name, so that its ReplicaSet is no routine delete."""
        self.put({"replicasets/shop/web": stored("ReplicaSet", "r", "Deployment/web")})
        self.good = f"--revision={self.put({'deployments/shop/web': b'k8s:enc:1'})}"
        self.remove("deployments/", "replicasets/")
        self.put({"deployments/shop/web": b"k8s:enc:2"})
        self.assertIn("web was recreated", self.warnings(ALL)[0])

    def test_volumes(self) -> None:
        """A replaced claim releases its new volume, and may have lost its old one."""
        name = "persistentvolumeclaims/shop/data"
        old = {name: claim("old", "a"), "persistentvolumes/a": volume("va", "old")}
        self.good = f"--revision={self.put(old)}"
        new = {name: claim("new", "b"), "persistentvolumes/b": volume("vb", "new")}
        self.put(new | {"persistentvolumes/a": volume("va", "other")})
        words = ("restore", "--namespace=shop", self.good, "--overwrite", "--yes")
        self.assertIn("would erase the data", self.keys(*words, code=1).err)
        self.put({"persistentvolumes/b": volume("vb", "new", "Retain")})
        released, unbound = self.warnings("--namespace=shop", "--overwrite")
        self.assertIn("persistentvolumes/b will be released", released)
        self.assertIn("persistentvolumes/a has another claim", unbound)
        self.assertEqual(self.objects()[name], new[name])

    def test_token(self) -> None:
        """Its Secret is deleted if the service account has another UID."""
        notes = {"kubernetes.io/service-account.uid": "old"}
        self.put({"secrets/blog/token": stored("Secret", "token", annotations=notes)})
        good = self.put({"serviceaccounts/blog/bot": stored("ServiceAccount", "old")})
        self.good = f"--revision={good}"
        self.remove("secrets/blog/", "serviceaccounts/")
        self.put({"serviceaccounts/blog/bot": stored("ServiceAccount", "new")})
        self.follow(self.warnings("--namespace=blog")[0])
        self.assertEqual(self.warnings("--namespace=blog"), [])

    def test_dependents(self) -> None:
        """Those of a replaced owner go, in any namespace. Deleted ones are named."""
        role = stored("ClusterRole", "role", ownerReferences=[{"uid": "blog"}])
        self.good = f"--revision={self.put({'clusterroles/r': role})}"
        self.remove("clusterroles/", "namespaces/blog")
        self.put({"namespaces/blog": stored("Namespace", "again")})
        self.put({"configmaps/shop/c": stored("ConfigMap", "c", "Namespace/again")})
        deleted, behind = self.warnings("--namespace=blog", "--overwrite")
        self.assertIn("will delete /clusters/blue/configmaps/shop/c", deleted)
        self.assertIn("clusterroles/r belonged to", behind)

    def test_addresses(self) -> None:
        """Another Service keeps the IPAddress that it has taken."""
        spec = {"clusterIPs": ["10.0.0.9"], "ports": [{"nodePort": 30080}]}
        self.put({"services/specs/shop/a": stored("Service", "old", spec=spec)})
        good = self.put({"ipaddresses/10.0.0.9": stored("IPAddress", "ip")})
        self.good = f"--revision={good}"
        last = self.remove("services/", "ipaddresses/")
        self.put({"services/specs/blog/b": stored("Service", "new", spec=spec)})
        self.put({"ipaddresses/10.0.0.9": stored("IPAddress", "taken")})
        self.assertIn("blog/b has taken", self.warnings("--namespace=shop")[0])
        self.keys("restore", ALL, self.good, f"--until={last}", "--overwrite", "--yes")
        self.assertIn(b"taken", self.objects()["ipaddresses/10.0.0.9"])

    def test_other_node(self) -> None:
        """A pod that was scheduled since is refused while it may run."""
        self.good = f"--revision={self.put({'pods/shop/web': stored('Pod', 'pod')})}"
        bound = stored("Pod", "pod", None, {"nodeName": "n1"})
        ended = stored("Pod", "pod", None, {"nodeName": "n1"}, {"phase": "Succeeded"})
        for which in (
            ROOT.decode() + "pods/shop/web",
            "--prefix=",
            "--prefix=/clusters/",
        ):
            self.put({"pods/shop/web": bound})
            words = ("restore", which, self.good, "--overwrite", "--yes")
            self.assertIn("kubectl delete pod", self.keys(*words, code=1).out)
            self.assertEqual(self.objects()["pods/shop/web"], bound)
        self.put({"pods/shop/web": ended})
        self.keys(*words)
        self.assertEqual(self.version("pods/shop/web"), 1)
