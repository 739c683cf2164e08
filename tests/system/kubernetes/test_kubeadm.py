"""Agents beside kubeadm's etcd under a real API server, as the manual has them."""

import json
import re
import shutil

from e2d.agent.identity import mark_of
from tests.docs.pages import blocks
from tests.harness.kubernetes.kubeadm import LEAVES, PKI, KubeadmTestCase
from tests.harness.manual.pages import Reader
from tests.harness.nodes.agents import SECONDS, swap_in
from tests.harness.nodes.warnings import own_warnings
from tests.harness.watching import until
from tests.options import long, scaled

MAPS = "/registry/configmaps/default/"


class Case(KubeadmTestCase):
    """Makes ConfigMaps, and looks for them in the backups."""

    def create(self, name):
        """Make one, wait until the store has it, and return its metadata."""
        made = self.kube.kubectl("create", "configmap", name, "-o", "json")
        metadata = json.loads(made)["metadata"]
        self.stored(int(metadata["resourceVersion"]), *self.nodes)
        return metadata

    def uid(self, name):
        """As the API server has it; empty if there is no such object."""
        words = ("--ignore-not-found", "-o", "jsonpath={.metadata.uid}")
        return self.kube.kubectl("get", "configmap", name, *words)

    def await_compaction(self) -> None:
        """Wait until only the backups know the present revision."""
        line = f"etcdctl get x --rev {self.revision()}"
        until(
            "the API server has compacted",
            lambda: "has been compacted" in self.first.shell(line).stdout,
            SECONDS,
            1.0,
        )

    def assert_backed_up(self, made, flags="") -> None:
        """The backups have the object, at the revision that made it."""
        uid, revision = made["uid"], made["resourceVersion"]
        self.first.sh(
            f"e2d snapshot fetch --revision {revision} {flags} --output {uid}"
        )
        self.first.sh(f"grep -q {uid} {uid}")

    def assert_no_gap(self) -> None:
        """The log is one stretch from the first snapshot on."""
        writer = self.stored(self.revision(), *self.nodes)
        self.assertEqual(writer.status()["snapshots"]["changes"]["gaps"], 0)
        listed = self.first.sh("e2d snapshot list")
        (start,) = re.findall(r"every revision from (\d+)", listed)
        oldest = min(map(int, re.findall(r" UTC +(\d+) ", listed)))
        self.assertLessEqual(int(start), oldest + 1)
        for node in self.nodes:
            self.assertNotIn("Traceback", node.log())

    def drill_at_once(self) -> None:
        """Configure a drill at the start, and not ten minutes later."""
        for node in self.nodes:
            node.configure(snapshot={**node.keys["snapshot"], "drill": {"delay": "1s"}})

    def assert_drill_passes(self) -> None:
        """The daily drill does, and compares the keys."""
        status = self.first.wait_status(
            "a drill ends", lambda it: it["snapshots"]["drill"]["ended_at"], SECONDS
        )
        drill = status["snapshots"]["drill"]
        self.assertEqual((drill["problem"], drill["skipped"]), (None, None))
        self.assertTrue(drill["verified"]["keys_compared"])


@long
class PageTests(Case):
    """
    ``docs/guide/setup/agent.rst`` and ``docs/reference/backups/agent-reference.rst``.
    """

    def test_guide(self) -> None:
        """From the install to an undone delete, and to a restore of three members."""
        self.control_plane(3)
        reader, shells = Reader(self, "agent"), [e.shell for e in self.nodes]
        reader.type_next(*shells)
        reader.type_next(self.first.shell)
        self.distribute("/node/pki/backup.key")
        written = self.first.path("/node/e2d.yaml").read_text()
        for node in self.nodes:
            node.path("/node/e2d.yaml").write_text(node.localized(written))
        reader.type_next(*shells)
        self.stored(1, *self.nodes)

        prices = self.create("prices")
        self.kube.kubectl("delete", "configmap", "prices")
        self.await_compaction()
        history = self.first.sh(f"e2d keys history {MAPS}prices")
        self.assertIn(f"deleted {MAPS}prices", history)
        (deleted,) = re.findall(r"revision (\d+) +delete", history)
        undo = f"e2d keys restore {MAPS}prices --revision {int(deleted) - 1} --yes"
        self.assertIn("Done: put back 1 key.", self.first.sh(undo))
        self.assertEqual(self.uid("prices"), prices["uid"])
        last = self.create("last")
        self.first.sh("e2d snapshot verify --drill")
        self.assert_no_gap()

        reader.type_next(self.paste_restore)
        lost = self.create("lost")
        self.kube.stop("kube-apiserver")
        for node, printed in self.printed.items():
            node.sh(re.search("mv -b .*", printed)[0])
        shutil.rmtree(self.first.path("/var/lib/etcd"))  # as on a fresh machine
        for node, printed in self.printed.items():
            node.sh(swap_in(printed))
        self.serve()
        found = [self.uid(each) for each in ("prices", "last", "lost")]
        self.assertEqual(found, [prices["uid"], last["uid"], ""])
        self.stored(self.revision(), *self.nodes)
        after = self.create("after")
        self.await_compaction()
        self.assert_backed_up(after, "--generation 2")
        self.assert_backed_up(lost, "--generation 1")
        for node in self.nodes:
            node.await_code(None)
        self.first.sh("e2d snapshot verify --drill")

    def paste_restore(self, line):
        """Run the command on the first node, and those that it prints on the others."""
        manifest = self.nodes[2].path("/etc/kubernetes/manifests/etcd.yaml")
        manifest.write_text(manifest.read_text().replace("etcd:3.6.", "etcd:3.7."))
        done = self.first.shell(line)
        self.assertEqual(done.returncode, 0, done)
        self.printed = {self.first: done.stdout}
        others = re.findall("^  (e2d .*)", done.stdout, re.MULTILINE)
        for node, own in zip(self.nodes[1:], others, strict=True):
            self.printed[node] = node.sh(own)
        warned = ["set the image" in printed for printed in self.printed.values()]
        for printed in self.printed.values():
            self.assertEqual(re.findall(r"WARNING\W*(\w*)", printed), ["Kubernetes"])
        self.assertEqual(warned, [False, False, True])
        return done

    def test_removal(self) -> None:
        """The reference lists all that an agent writes, and its commands remove it."""
        self.control_plane(1)
        self.drill_at_once()
        self.start_agents()
        self.assert_drill_passes()
        others = "etcdctl get --prefix '' --keys-only | grep -v ^/registry/"
        self.assertRegex(
            " ".join(self.first.sh(others).split()),
            r"^/.e2d/agents/\w+ /.e2d/drill /.e2d/inventory /.e2d/lineage"
            r" /.e2d/snapshot( compact_rev_key)?$",
        )
        value = self.first.sh("etcdctl get /.e2d/lineage --print-value-only")
        lease = f"{mark_of(json.loads(value)['lineage']):016x}"
        self.first.stop()
        reader = Reader(self, "agent-reference", slice(1, 2))
        reader.blanks["LEASE"] = lease
        reader.type_next(self.first.shell)
        self.assertNotIn("e2d", self.first.sh(others))
        self.assertNotIn(lease, self.first.sh("etcdctl lease list"))
        self.first.start()
        self.first.await_code("E2D-H27")

    def test_handover(self) -> None:
        """The cluster moves under e2d, which continues the backups and restores one."""
        self.control_plane(3)
        self.start_agents()
        before, shells = self.create("before"), [e.shell for e in self.nodes]
        Reader(self, "agent-reference", slice(2, 3)).type_next(*shells)
        text = blocks("from-kubeadm", "yaml")[0].replace("10.0.2.", "10.77.0.")
        for node in self.nodes:
            snapshot = node.keys["snapshot"]
            node.write_config(text.replace("ADDRESS", node.machine.host))
            node.configure(snapshot=snapshot, cluster={"name": "e2d"})
        self.kube.stop("kube-apiserver")
        reader = Reader(self, "from-kubeadm", slice(3, None))
        reader.type_next(*shells)
        reader.type_next(*shells)
        self.serve()
        after = self.create("after")
        self.await_compaction()
        self.assertEqual(self.first.sh("e2d snapshot list").count("cluster "), 1)
        self.assert_backed_up(after, "--generation 1")

        self.kube.stop("kube-apiserver")
        restore = f"e2d snapshot restore --revision {before['resourceVersion']} --yes"
        self.assertIn("it is not signed", self.first.shell(restore).stdout)
        self.first.sh(f"{restore} --unsigned")
        self.serve()
        self.assertEqual((self.uid("before"), self.uid("after")), (before["uid"], ""))


@long
class RoutineTests(Case):
    """What happens to such a cluster all the time."""

    def test_compactions(self) -> None:
        """They leave no gap in the log, and do not disturb a drill."""
        self.control_plane(3)
        self.drill_at_once()
        self.start_agents()
        self.kube.control()
        made = []
        for number in range(3):
            made.append(self.create(f"map-{number}"))
            self.kube.kubectl("delete", "configmap", f"map-{number}")
            self.await_compaction()
        for each in made:
            self.assert_backed_up(each)
        self.assert_drill_passes()
        self.assert_no_gap()

    def test_renewal(self) -> None:
        """The agent connects again after the certificates of its start have expired."""
        self.control_plane(1)
        node = self.first
        for each in LEAVES[:3]:
            node.kubeadm(f"certs renew {each}", certificateValidityPeriod="45s")
        node.sh(f"cp {PKI}/etcd/healthcheck-client.crt old.crt")
        self.start_agents()
        before = self.create("before")
        for each in LEAVES:
            node.kubeadm(f"certs renew {each}")
        check = "openssl x509 -in old.crt -checkend 0"
        until(
            "it expires",
            lambda: "will expire" in node.shell(check).stdout,
            scaled(90),
            1,
        )
        self.assertEqual(own_warnings(node.status()), [])
        node.sh("e2d snapshot save")

        self.kube.stop("kube-apiserver")
        node.member.kill()
        node.await_code("E2D-W49")
        node.follow_manifest()
        self.serve()
        after = self.create("after")
        self.await_compaction()
        self.assert_backed_up(before)
        self.assert_backed_up(after)
        self.assert_no_gap()

    def test_separate_http_port(self) -> None:
        """As with k3s, the client port serves only gRPC, and so no ``/metrics``."""
        self.control_plane(1, listen_client_http_urls="https://127.0.0.1:2382")
        self.drill_at_once()
        self.start_agents()
        prices = self.create("prices")
        self.kube.kubectl("delete", "configmap", "prices")
        self.await_compaction()
        revision = prices["resourceVersion"]
        undo = f"e2d keys restore {MAPS}prices --revision {revision} --yes"
        self.assertIn("set etcd.quotaBackendBytes", self.first.shell(undo).stdout)
        self.first.configure(etcd={"quotaBackendBytes": "2GiB"})
        self.first.sh(undo)
        self.assertEqual(self.uid("prices"), prices["uid"])
        self.assert_drill_passes()
        self.assert_no_gap()
        self.assertEqual(own_warnings(self.first.status()), [])
