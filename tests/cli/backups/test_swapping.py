"""Which setup of etcd a restore finds, and the steps for it."""

import io
import os
import subprocess
from contextlib import redirect_stderr
from pathlib import Path

import yaml
from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import swapping
from e2d.cli.backups.applications import Applications
from e2d.cli.backups.swapping import EtcdSetup, SetupFinder
from e2d.cli.init.distributions import KUBEADM, RKE2
from e2d.cli.terminal import Failed
from tests.harness.nodes.agents import swap_in


def setup_of(data="/data/etcd", owner=None, **flags):
    """That of a process if it has an owner, or else that of variables."""
    return EtcdSetup(source="etcd", flags={"data-dir": data, **flags}, owner=owner)


def text_of(setup, restored="restored"):
    """The steps for data of etcd 3.5."""
    return "\n".join(setup.steps(restored, "ab", (3, 5)))


class Case(SynchronousTestCase):
    """Has a directory in place of ``/etc/kubernetes``."""

    def setUp(self) -> None:
        """It has no manifest yet."""
        self.root = Path(self.mktemp()).absolute()
        (self.root / "manifests").mkdir(parents=True)
        self.patch(swapping, "_PARKED", str(self.root))
        self.patch(swapping, "_MANIFESTS", f"{self.root}/manifests")
        self.notes = io.StringIO()

    def manifest(self, folder="manifests", data="/pod", **container) -> None:
        """Write one for the member n1."""
        container["image"] = "etcd:3.6.4-0"
        container["command"] = ["etcd", "--name=n1", f"--data-dir={data}"]
        container["volumeMounts"] = [{"name": "data", "mountPath": "/pod"}]
        volume = {"name": "data", "hostPath": {"path": "/host"}}
        pod = {"spec": {"containers": [container], "volumes": [volume]}}
        (self.root / folder / "etcd.yaml").write_text(yaml.safe_dump(pod))

    def find(self, *running, given=None, name=None):
        """Search among those processes and variables, for a cluster of n1 and n2."""
        self.patch(SetupFinder, "_running", lambda *_: running)
        self.patch(SetupFinder, "_given", lambda _: given)
        with redirect_stderr(self.notes):
            return SetupFinder().find(0, name, {"n1", "n2"})


class FindingTests(Case):
    """`SetupFinder`."""

    def test_parked_manifest(self) -> None:
        """It may be stale, so it only counts if there is nothing else."""
        self.manifest(".")
        process = setup_of(owner="9:9", name="n1")
        self.assertEqual(self.find(process), process)
        self.assertEqual(self.find(given=setup_of()), setup_of())
        self.assertTrue(self.find().is_pod)

    def test_two_directories(self) -> None:
        """No directory is swapped that may not be the one in use."""
        self.manifest()
        self.assertRaises(Failed, self.find, setup_of(owner="9:9", name="n1"))
        self.assertRaises(Failed, self.find, given=setup_of())
        for data in ("/host", ""):
            found = self.find(setup_of(data, "9:9", name="n1"))
            self.assertEqual((found.is_pod, found.owner), (True, "9:9"))

    def test_wrong_machine(self) -> None:
        """Another member's command is refused, unless the variables name it."""
        self.manifest()
        self.assertRaises(Failed, self.find, name="n2")
        self.assertRaises(Failed, self.find, given=setup_of(), name="n2")
        given = setup_of(name="n2")
        self.assertEqual(self.find(given=given, name="n2"), given)

    def test_variables_of_pod(self) -> None:
        """They count like flags."""
        wal = {"name": "ETCD_WAL_DIR", "value": "/pod/log"}
        self.manifest(env=[wal, {"name": "ETCD_OTHER", "valueFrom": {}}])
        self.assertEqual(self.find().flags.get("wal-dir"), "/host/log")

    def test_flags_that_etcd_does_not_take(self) -> None:
        """A file replaces the pod's flags, and only the kubelet knows a variable."""
        for words in ("--config-file=/pod/etcd.yml", "--wal-dir=/pod/$(NODE)"):
            self.manifest(args=[words])
            self.assertEqual(self.find(), EtcdSetup())
        self.manifest(args=["--name=$(NODE)", "--quota-backend-bytes", "-1"])
        expected = {"data-dir": "/host", "quota-backend-bytes": "-1"}
        self.assertEqual(self.find().flags, expected)

    def test_no_volume(self) -> None:
        """A half-edited manifest is refused."""
        self.manifest(data="/pod-from-backup")
        error = self.assertRaises(Failed, self.find)
        self.assertRegex(error.message, "etcd.yaml.*--data-dir")

    def test_unreadable_manifest(self) -> None:
        """It is named, and no parked copy takes its place."""
        self.manifest(".")
        (self.root / "manifests/etcd.yaml").write_text("{")
        self.assertEqual(self.find(), EtcdSetup())
        self.assertIn("manifests/etcd.yaml", self.notes.getvalue())


class StepsTests(Case):
    """`EtcdSetup.steps`."""

    def test_version(self) -> None:
        """The image is changed while the pod is stopped, never above the old data."""
        self.manifest()
        order = r"(?s)mv -b .*image in \S+(?<!manifests)/etcd.yaml to etcd 3.5.*flock"
        self.assertRegex(text_of(self.find()), order)
        self.assertIn("Start etcd 3.5", text_of(setup_of()))

    def test_unknown_log_and_owner(self) -> None:
        """Unlike a process, ETCD_DATA_DIR tells neither."""
        for words in ("--wal-dir", "etcd's user"):
            self.assertIn(words, text_of(setup_of()))
            self.assertNotIn(words, text_of(setup_of(owner="9:9")))

    def test_unknown_setup(self) -> None:
        """The steps stop and start only what the distribution has."""
        unit = text_of(EtcdSetup())
        self.assertRegex(unit, "(?s)If Kubernetes.*stop etcd`.*flock.*systemctl start")
        self.assertNotIn("manifests", unit)
        pod = text_of(EtcdSetup().within(KUBEADM))
        self.assertRegex(pod, "(?s)manifests.*flock.*etcd.yaml.*restart kubelet")
        self.assertNotRegex(pod, "systemctl stop etcd|Patroni|token")
        rke2 = text_of(EtcdSetup().within(RKE2))
        self.assertRegex(rke2, "(?s)token.*rke2-killall.*flock.*start rke2-server")
        self.assertNotRegex(rke2, "systemctl stop|/etc/kubernetes|kubelet")

    def test_unit_with_certificates_of_kubeadm(self) -> None:
        """An etcd that runs without a manifest is no pod."""
        self.assertNotIn("manifests", text_of(setup_of(owner="9:9").within(KUBEADM)))

    def test_pods(self) -> None:
        """The warning is first, and containers stop before the data is swapped."""
        self.manifest()
        external = evolve(setup_of(), applications=Applications(kubernetes=True))
        order = "(?s)volumes.*Jobs.*API servers.*crictl stop.*flock.*restart kubelet"
        self.assertRegex(text_of(self.find()), order)
        self.assertRegex(text_of(external), order)

    def test_other_applications(self) -> None:
        """Only those in the data are named."""
        for patroni in (True, False):
            found = Applications(kubernetes=False, patroni=patroni)
            text = text_of(EtcdSetup(applications=found))
            self.assertNotRegex(text, "(?i)kube|API server")
            self.assertEqual("Patroni" in text, patroni)

    def test_patroni(self) -> None:
        """It is paused while etcd still runs, and its primary starts first."""
        text = text_of(EtcdSetup(applications=Applications(False, patroni=True)))
        order = "(?s)patronictl pause.*systemctl stop.*systemctl start.*last.primary"
        self.assertRegex(text, order)

    def sh(self, script):
        """Run steps in the directory, whose programs come first."""
        path = {"PATH": f"{self.root}:{os.defpath}"}
        return subprocess.run(  # noqa: S603 - our own steps
            ["/bin/sh", "-c", script],
            cwd=self.root,
            env=path,
            capture_output=True,
            check=False,
        )

    def test_twice(self) -> None:
        """A second run stops at once, and says why."""
        (self.root / "restored/member/wal").mkdir(parents=True)
        script = swap_in(text_of(setup_of("data")))
        self.assertEqual(self.sh(script).returncode, 0)
        again = self.sh(script)
        self.assertEqual((again.returncode, again.stderr), (1, b""))
        self.assertIn(b"already swapped", again.stdout)

    def test_lock(self) -> None:
        """The old data is locked while it moves, since etcd may have restarted."""
        for name in ("data", "restored"):
            (self.root / name / "member/snap").mkdir(parents=True)
            (self.root / name / "member/wal").mkdir()
            (self.root / name / "member/snap/db").write_text(name)
        spy = self.root / "mv"
        spy.write_text('#!/bin/sh\nflock -n $2/snap/db true || echo $2\n/bin/mv "$@"')
        spy.chmod(0o755)
        said = self.sh(swap_in(text_of(setup_of("data")))).stdout
        self.assertIn(b"data/member", said.splitlines())
        self.assertEqual((self.root / "data/member/snap/db").read_text(), "restored")
        self.assertEqual((self.root / "data/old-ab/snap/db").read_text(), "data")


class ContainerTests(Case):
    """The steps in e2d's image."""

    def setUp(self) -> None:
        """The image sets a variable."""
        super().setUp()
        self.patch(os, "environ", {**os.environ, "E2D_IN_IMAGE": "1"})

    def test_no_systemd(self) -> None:
        """The steps need etcd's volume, and not systemd."""
        self.assertNotIn("systemctl", text_of(setup_of()))
        self.assertIn("etcd's volume", text_of(setup_of()))

    def test_owner(self) -> None:
        """The data gets the owner of etcd's own files, if there are any."""
        setup = setup_of(str(self.root))
        self.assertIn(f"--reference {self.root} ", text_of(setup))
        (self.root / "member").mkdir()
        self.assertIn(f"--reference {self.root}/member ", text_of(setup))

    def test_missing_directory(self) -> None:
        """The lines do not create it: it would be lost with the container."""
        (self.root / "restored/member").mkdir(parents=True)
        text = text_of(setup_of(f"{self.root}/data"), f"{self.root}/restored")
        done = subprocess.run(  # noqa: S603 - the printed lines
            ["/bin/sh", "-c", swap_in(text)],
            capture_output=True,
            text=True,
            check=False,
        )
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("/data is missing. Mount the volume", done.stdout)
        self.assertFalse((self.root / "data").exists())

    def test_top_of_volume(self) -> None:
        """With Bitnami's layout, etcd would not see data that is put there."""
        (self.root / "data/member/wal").mkdir(parents=True)
        os.environ["ETCD_DATA_DIR"] = str(self.root)
        settings = {"data-dir": str(self.root)}, 0.0
        self.patch(SetupFinder, "_settings", lambda *_: settings)
        self.patch(SetupFinder, "_running", lambda *_: ())
        error = self.assertRaises(Failed, SetupFinder().find, 0, None, {"n1"})
        self.assertIn(f"etcd's data is in {self.root}/data", error.message)
        (self.root / "member").mkdir()
        found = SetupFinder().find(0, None, {"n1"})
        self.assertEqual(found.flags["data-dir"], str(self.root))
