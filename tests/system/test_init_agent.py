"""An agent starts from ``e2d init --agent`` alone, and its backups outlive the disk."""

import json
import re
import shlex
import shutil
from datetime import timedelta

import yaml

from twisted.trial.unittest import SkipTest

from tests.harness.agents import SECONDS
from tests.harness.isolated import HOST, IsolatedTestCase
from tests.harness.kubeadm import KUBEADM, LEAVES, MANIFESTS, PKI
from tests.harness.lines import line_at_hand
from tests.harness.watching import until
from tests.options import long

INIT = "e2d init --agent --store /mnt"
CA = f"{PKI}/etcd/ca.crt"
CERT = f"{PKI}/etcd/server.crt"
KEY = f"{PKI}/etcd/server.key"
ETCDCTL = f"etcdctl --cacert {CA} --cert {CERT} --key {KEY}"
URL = "https://127.0.0.1:2379"


class InitAgentTests(IsolatedTestCase):
    """The operator only types what the commands print."""

    def with_tls(self):
        """A machine whose etcd requires client certificates."""
        machine = self.boot()
        ca = machine.authority(f"{PKI}/etcd")
        next_year = ca.now + timedelta(days=365)
        ca.sign(ca, ca.directory, next_year)
        ca.issue("server", until=next_year)
        machine.start(
            f"etcd --listen-client-urls {URL} --advertise-client-urls {URL}"
            f" --trusted-ca-file {CA} --cert-file {CERT} --key-file {KEY}"
            " --unsafe-no-fsync"
        )
        return machine

    def back_up(self, machine, printed, etcdctl=ETCDCTL) -> None:
        """Start the agent, and wait until its change log has a write."""
        machine.sh(re.search("cp -r .*", printed)[0])
        machine.start("e2d run -c /etc/e2d/e2d.yaml", "")

        def stored():
            status = machine.status()
            return (status and status["snapshots"]["changes"]["revision"]) or 0

        until("the first backup is stored", stored, SECONDS, 0.5)
        put = json.loads(machine.sh(f"{etcdctl} put fruit pineapple -w json"))
        revision = put["header"]["revision"]
        until("the write is stored", lambda: stored() >= revision, SECONDS, 0.5)
        self.assertEqual(machine.status()["warnings"], [])

    def assert_restorable(self, lost, line=None, login="") -> None:
        """Another machine needs only ``keep/`` and the store."""
        new = self.boot(line)
        shutil.copytree(lost.path("/srv/keep"), new.path("/srv/keep"))
        lost.close()
        first = re.search("e2d snapshot restore .*", new.sh("cat keep/README"))[0]
        steps = new.run(f"cd keep; {first}").stdout
        commands = re.findall(r"^  (e2d .*|etcdutl .*)", steps, re.MULTILINE)
        self.assertEqual(len(commands), 2, steps)
        for command in commands:
            self.assertNotIn("signed", new.sh(f"cd keep; {command}"))
        new.start("etcd --data-dir keep/restored.etcd")
        self.assertEqual(new.sh(f"etcdctl {login} get fruit"), "fruit\npineapple\n")

    def test_all_disks_lost(self) -> None:
        """The agent has no warning, and the last write comes back."""
        machine = self.with_tls()
        self.back_up(machine, machine.sh(INIT))
        self.assert_restorable(machine)

    @long
    def test_password(self) -> None:
        """The password is neither printed nor in the configuration."""
        machine = self.with_tls()
        machine.sh(f"{ETCDCTL} user add root:sésame; {ETCDCTL} auth enable")
        self.assertIn("ETCDCTL_USER", machine.run(INIT).stdout)
        printed = machine.sh(f"ETCDCTL_USER=root ETCDCTL_PASSWORD=sésame {INIT}")
        self.assertNotIn("sésame", printed + machine.sh("cat node/e2d.yaml"))
        self.back_up(machine, printed, f"{ETCDCTL} --user root:sésame")
        self.assert_restorable(machine, login="--user root:sésame")

    @long
    def test_during_drill(self) -> None:
        """A drill's etcd does not count. This one stays: the drill can't reach it."""
        machine = self.with_tls()
        self.back_up(machine, machine.sh(INIT))
        real = machine.sh("command -v etcd").strip()
        script = f'#!/bin/sh\nexec {real} "$@" --listen-client-urls=unix://astray:0\n'
        machine.path("/srv/etcd").write_text(script)
        machine.sh(f"chmod +x etcd; ln -s {real}utl .")
        machine.start(
            "PATH=/srv:$PATH e2d snapshot verify -c node/e2d.yaml --drill", ""
        )
        machine.sh("until grep -q astray /proc/net/unix; do sleep 0.2; done")
        machine.sh("mkdir other; e2d init --agent --store other --out-dir again")

    @long
    def test_kubeadm(self) -> None:
        """Kubeadm's own certificates and flags, at their real paths."""
        if KUBEADM is None:
            raise SkipTest("no kubeadm: run scripts/fetch-kubernetes")
        line = line_at_hand("3.6")
        machine = self.boot(line)
        init = {
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": HOST},
            "nodeRegistration": {"name": "db1", "criSocket": "unix:///none"},
        }
        version = machine.sh(f"{KUBEADM} version -o short").strip()
        cluster = {"kind": "ClusterConfiguration", "kubernetesVersion": version}
        head = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        text = yaml.safe_dump_all([head | init, head | cluster])
        machine.path("/srv/kubeadm.yaml").write_text(text)
        for phase in (
            *(f"certs {name}" for name in ("etcd-ca", *LEAVES)),
            "etcd local",
        ):
            machine.sh(f"{KUBEADM} init phase {phase} --config kubeadm.yaml")
        pod = yaml.safe_load(machine.sh(f"cat {MANIFESTS}/etcd.yaml"))
        command = shlex.join(pod["spec"]["containers"][0]["command"])
        machine.start(f"unshare --pid --fork --mount-proc {command} --unsafe-no-fsync")
        printed = machine.sh(INIT)
        self.assertIn(f"127.0.0.1:2379 with {PKI}/etcd/healthcheck-client.crt", printed)
        self.back_up(machine, printed)
        self.assert_restorable(machine, line)
