"""The directory of ``e2d init`` under the real service."""

import re

from tests.debian.hosts import SHARED, DebianTestCase
from tests.harness.manual.growing import Steps
from tests.harness.nodes.warnings import own_warnings
from tests.options import long

PASTED = r"(?m)^ +((?:cp|systemctl) .*)"
COPIES = (
    "(umask 077; cp -r --backup=numbered node/. /etc/e2d)",
    "cp -a node/. /etc/e2d; chown -R 1000:1000 /etc/e2d",
    "cp -r --no-preserve=mode node/. /etc/e2d",
)
"""With a strict umask, with another machine's user, and without the modes."""


@long
class InitTests(DebianTestCase):
    """No command but a copy is needed."""

    def test_cluster(self) -> None:
        """However it is copied, three nodes serve, back up, and are restored."""
        first, *_ = hosts = [self.installed(number) for number in (15, 16, 17)]
        peers = ",".join(host.machine.host for host in hosts)
        work = f"{SHARED}/init"
        first.sh(f"mkdir -p {work}/store")
        said = first.sh(f"cd {work}; e2d init --peers {peers} --store store")
        copy, start = re.findall(PASTED, said)
        for host, other_copy in zip(hosts, COPIES, strict=True):
            host.sh(f"cd {work}; {other_copy}; {start}")
        for host in hosts:
            host.wait_serving()
        first.sh("e2d etcdctl put kept yes; e2d snapshot save")
        for host in hosts:
            status = host.status()
            self.assertEqual(status["node"]["data_dir"], "/var/lib/e2d")
            found = [w for w in own_warnings(status) if "known bugs" not in w]
            self.assertEqual([w for w in found if not re.search("W5[012]", w)], [])
            owners = host.sh("cd /etc/e2d; stat -c %U . e2d.yaml pki pki/ca.key")
            self.assertEqual(owners.split(), ["root", "root", "e2d", "e2d"])
            self.assertEqual(host.sh("stat -c %a /etc/e2d/pki"), "700")
        for host in hosts:
            host.sh("systemctl stop e2d; rm -r /etc/e2d/* /var/lib/e2d*")
        for host in hosts:
            host.sh(f"cd {work}/keep; {copy}; {start}")
        first.wait("e2d etcdctl get kept | grep -x yes")

    def test_growing(self) -> None:
        """A single node grows by the steps that ``e2d scale`` prints."""
        first, *others = hosts = [self.installed(number) for number in (1, 2, 3)]
        work = f"{SHARED}/growing"
        said = first.sh(f"mkdir {work}; cd {work}; e2d init --store none")
        first.sh("\n".join([f"cd {work}", *re.findall(PASTED, said)]))
        first.wait_serving()
        put = "e2d etcdctl put steady/$((++n)) x && echo steady/$n >>/root/written"
        first.write("/root/writer", f"while sleep 0.5; do {put}; done")
        first.sh("systemd-run -u writer bash /root/writer")
        first.wait("test -s /root/written")
        steps = Steps.read(first.attempt("e2d scale 3 --yes").out, "10.77.0.")
        file = "/etc/e2d/e2d.yaml"
        first.write(file, steps.edited(first.sh(f"cat {file}") + "\n"))
        first.sh("\n".join([*steps.restart, f"cp -r /etc/e2d {work}/changed"]))
        for host in others:
            host.sh(f"cp -r {work}/changed/. /etc/e2d; {steps.start}")
        first.wait(f"{steps.check} | paste -sd' ' | grep '3 of 3 voters up'")
        written = first.sh("systemctl stop writer; cat /root/written").split()
        for host in hosts:
            host.wait_serving()
            found = host.sh("e2d etcdctl get --prefix steady/ --keys-only").split()
            self.assertEqual(set(written) - set(found), set())

    def test_other_files(self) -> None:
        """Neither another configuration's keys nor a link's target change hands."""
        host = self.installed()
        owner = "/usr/libexec/e2d/own-keys >/dev/null; stat -c %U /etc/e2d/pki/ca.key"
        host.sh("e2d certs init --cert-dir /etc/e2d/pki")
        self.assertEqual(host.sh(owner), "root")
        host.sh("cd /etc/e2d; echo 'portable: true' >>e2d.yaml; mv pki /srv")
        host.sh("ln -s /srv/pki /etc/e2d/pki")
        self.assertEqual(host.sh(owner), "root")
        host.sh("cd /etc/e2d; rm pki; cp -r /srv/pki .; ln -s /srv/pki pki/link")
        self.assertEqual(host.sh(owner), "e2d")
        self.assertEqual(host.sh("find /srv/pki -user e2d"), "")
