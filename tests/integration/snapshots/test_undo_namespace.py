"""``--namespace`` and ``keys get``, with what a real API server has stored."""

import os
import subprocess

from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.undoing import UndoCase
from tests.options import long
from tests.undo.samples import stored_objects

BEFORE, MARKED = stored_objects("before"), stored_objects("marked")
DECLARED = {key: BEFORE[key] for key in BEFORE if b"/pods/" not in key}
OWN, VOLUME = b"/registry/namespaces/shop", b"/registry/persistentvolumes/disk"
OTHERS = dict.fromkeys(
    (b"/registry/a.io/shop/one", b"/registry/health", b"/registry/pods/shop-2/shop"),
    b"x",
)
CRD = b"/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
OTHERS[CRD] = b"x"
SHOP = "--namespace=shop"


class NamespaceTests(UndoCase):
    """The namespace was marked, and written once more."""

    def setUp(self) -> None:
        """Start a node with these objects."""
        self.begin(newest())
        self.good = self.write(BEFORE | OTHERS)
        self.write({OWN: MARKED[OWN]})
        for key, value in MARKED.items():
            self.late = self.write({key: value})

    def get(self, key, *words, stdout=subprocess.PIPE):
        """Run ``keys get``."""
        return subprocess.run(
            [*E2D, "keys", "get", key, *words, "-c", self.node.config],
            env=self.node.environment(),
            stdout=stdout,
            stderr=subprocess.PIPE,
            check=False,
        )

    def test_deleted(self) -> None:
        """From the cluster and from the backups, it takes just its own keys."""
        self.delete(b"/registry/")
        words = self.advised(self.keys("history", SHOP).out, "restore")
        self.assertIn(str(self.good), words)
        words.append(SHOP)
        planned = self.told(*words, "--dry-run")
        self.assertIn("persistentvolumes/disk", planned["warnings"][0])
        self.assertIn(CRD.decode(), planned["warnings"][1])
        self.assertIn("encryption key", planned["warnings"][2])
        self.assertEqual((planned["derived"], planned["not_understood"]), (1, 1))
        self.compact()
        self.assertEqual(self.told(*words, "--yes")["kinds"], planned["kinds"])
        own = {key: value for key, value in DECLARED.items() if key != VOLUME}
        self.assertEqual(self.content(b"/registry/"), own)
        self.assertEqual(self.get(OWN, f"--revision={self.late}").stdout, MARKED[OWN])

    @long
    def test_mistyped(self) -> None:
        """A name that nothing has is an error. A namespace without changes is none."""
        at = f"--revision={self.good}"
        for words in (["history"], ["diff", at], ["restore", at, "--yes"]):
            said = self.keys(*words, "--namespace=shpo", code=1)
            self.assertIn("no namespace shpo was found", said.err)
            self.assertEqual(said.out, "")
        self.keys("history", SHOP, f"--since={self.late + 1}")
        self.keys("diff", SHOP, f"--revision={self.late}")

    @long
    def test_unchanged_while_down(self) -> None:
        """A history without changes does not show that there is no such namespace."""
        self.compact()
        self.node.stop()
        told = self.told("history", SHOP, f"--since={self.late + 1}")
        self.assertEqual(told["changes"], [])

    @long
    def test_deleted_in_gap(self) -> None:
        """Neither does one that lacks revisions."""
        self.delete(b"/registry/")
        self.compact()
        self.node.configure(snapshot=None)
        self.assertIn("No history is available", self.keys("history", SHOP).out)

    @long
    def test_built_in_groups(self) -> None:
        """They need no CRD. Paths as in Kubernetes' ``test/integration/etcd``."""
        paths = (
            b"networkpolicies/shop/a",
            b"services/specs/shop/a",
            b"apiregistration.k8s.io/apiservices/shop",
            b"apiextensions.k8s.io/customresourcedefinitions/shop.a.io",
        )
        good = self.write({b"/registry/" + each: b"x" for each in paths})
        self.delete(b"/registry/")
        told = self.told("restore", SHOP, f"--revision={good}", "--dry-run")
        (warning,) = (each for each in told["warnings"] if "CRD" in each)
        self.assertIn(CRD.decode(), warning)

    @long
    def test_get_without_keys(self) -> None:
        """The present value needs nothing of the backups."""
        (path := self.node.root / "key").write_text("not a key")
        broken = {"encryption": True, "keyFiles": [str(path)]}
        self.node.configure(snapshot=self.node.keys["snapshot"] | broken)
        done = self.get(OWN)
        self.assertEqual((done.stderr, done.stdout), (b"", MARKED[OWN]))

    @long
    def test_terminating(self) -> None:
        """Marks are undone, and other changes are left."""
        late = self.keys("restore", SHOP, f"--revision={self.late}", "--dry-run")
        self.assertIn("stays Terminating", late.out)
        changed = {b"/registry/secrets/shop/password": b"k8s:enc:new"}
        self.write(changed)
        done = self.keys("restore", SHOP, f"--revision={self.good}", "--yes")
        self.assertIn("may be marked for deletion (1, ", done.out)
        self.assertEqual(self.content(b"/registry/"), BEFORE | OTHERS | changed)

    @long
    def test_too_late(self) -> None:
        """A history without the first mark suggests nothing, and a restore warns."""
        (found,) = self.told("history", SHOP, f"--since={self.late}")["deletions"]
        self.assertIsNone(found["last_good_revision"])
        self.assertIn("began earlier", found["doubt"])
        self.delete(b"/registry/")
        for each in (SHOP, "--prefix=/registry/"):
            said = self.keys("restore", each, f"--revision={self.late}", "--dry-run")
            self.assertIn("2 keys would come back marked", said.out)

    @long
    def test_objects_first(self) -> None:
        """As after ``helm uninstall``, the revision before the mark lacks objects."""
        self.write({OWN: BEFORE[OWN]})
        self.delete(b"/registry/deployments/")
        self.write({OWN: MARKED[OWN]})
        self.delete(b"/registry/pods/")
        self.write({OWN: BEFORE[OWN]})
        self.delete(b"/registry/secrets/")
        words = self.advised(self.keys("history", SHOP).out, "restore")
        unread = "/registry/pods/shop-2/shop"
        self.assertIn(f"cannot be read: {unread}", self.keys(*words, "--yes").out)
        self.keys("restore", unread, f"--revision={self.good}", "--yes")
        # The pod's ReplicaSet lives on, and starts another.
        self.assertEqual(self.content(b"/registry/"), DECLARED | OTHERS)
        self.assertIn("undone", self.keys("history", SHOP).out)

    @long
    def test_made_again(self) -> None:
        """The preview says so, and the history takes the repair for no deletion."""
        again = b'{"kind": "Namespace", "metadata": {"uid": "new"}}'
        self.write({OWN: again, b"/registry/secrets/shop/new": b"x"})
        words = ("restore", SHOP, f"--revision={self.good}")
        self.assertIn("recreated", self.keys(*words, "--dry-run").out)
        self.assertNotIn("WARNING", self.keys(*words, "--overwrite", "--yes").out)
        self.assertEqual(self.content(b"/registry/"), BEFORE | OTHERS)
        self.assertEqual(len(self.told("history", SHOP)["deletions"]), 1)

    @long
    def test_openshift(self) -> None:
        """The same keys below its root."""
        moved = {
            k.replace(b"registry", b"kubernetes.io"): v for k, v in DECLARED.items()
        }
        self.delete(b"/registry/")
        good = self.write(moved)
        self.delete(b"/kubernetes.io/")
        done = self.told("restore", SHOP, f"--revision={good}", "--yes")
        self.assertIn("/openshift.io/", str(done["warnings"]))
        del moved[b"/kubernetes.io/persistentvolumes/disk"]
        self.assertEqual(self.content(b"/kubernetes.io/"), moved)

    @long
    def test_get(self) -> None:
        """Now and then, on a terminal, and while etcd is down."""
        good = f"--revision={self.good}"
        self.assertEqual(self.get(OWN).stdout, MARKED[OWN])
        self.assertEqual(self.get(VOLUME, good).stdout, BEFORE[VOLUME])
        missing = self.get("none", good)
        self.assertEqual((missing.returncode, missing.stdout), (1, b""))
        ends = screen, terminal = os.openpty()
        for each in ends:
            self.addCleanup(os.close, each)
        self.assertIn(b"binary", self.get(OWN, stdout=terminal).stderr)
        self.get("/registry/health", stdout=terminal)
        self.assertEqual(os.read(screen, 100), b"x")
        self.compact()
        self.node.stop()
        self.assertEqual(self.get(OWN, good).stdout, BEFORE[OWN])
        (found,) = self.told("history", SHOP)["deletions"]
        self.assertEqual(found["last_good_revision"], self.good)
