"""An operator pastes what e2d prints into a shell."""

import re
import shlex

from e2d.cluster.etcd_keys import RESTART
from tests.harness.etcd.lines import newest
from tests.harness.manual.pages import shell_at
from tests.harness.nodes.daemon import TWISTD
from tests.harness.snapshots.change_log import LOGGED
from tests.harness.snapshots.restores import await_code, command, lose
from tests.harness.snapshots.undoing import UndoCase
from tests.harness.watching import until
from tests.options import long


def shell_without_defaults(node):
    """No configuration file is in its directory."""
    (directory := node.root / "elsewhere").mkdir()
    return shell_at(node.places.machine, directory, node.environment())


class PastedTests(UndoCase):
    """With real daemons."""

    def test_odd_name(self) -> None:
        """The log's advice works at once, for a name with a quote and a command."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None)
        old, new = cluster.add("n1"), cluster.add("n4")
        old.configure(
            overrideName="-it's$(id)", snapshot={**old.keys["snapshot"], **LOGGED}
        )
        old.serve()
        self.stored(self.put(cluster, old), old)
        lose(old)
        new.start(program=TWISTD)
        shell, pattern = shell_without_defaults(new), r"(?<=`)e2d recover -[^`\n]*(?=`)"
        logged = until("the advice", lambda: re.search(pattern, new.log()))[0]
        self.assertIn("--socket", shlex.split(logged))
        done = shell(f"{logged} --dry-run")
        self.assertEqual(done.returncode, 0, done.stdout)
        await_code(new, "E2D-H23")
        (line,) = re.findall(pattern, new.e2d("status").out)
        self.assertIn(str(new.config), shlex.split(line))
        self.assertIn(line, new.e2d("why").out)
        # With --now, the name would not be needed; without, a restore takes minutes.
        done = shell(f"{line} --dry-run")
        self.assertEqual(done.returncode, 0, done.stdout)

    def test_etcdctl_with_tls(self) -> None:
        """It gets the node's address, certificate and login."""
        cluster = self.cluster(
            newest(), self.tls(), requiredClusterSize=1, discovery=None
        )
        node = cluster.add("n1")
        node.serve()
        auth = {"user": "root", "password": "a: b"}
        node.configure(etcd={**node.keys["etcd"], "auth": auth})
        node.ctl("user", "add", "root:a: b")
        node.ctl("user", "grant-role", "root", "root")
        node.ctl("auth", "enable")
        shell, line = shell_without_defaults(node), f"e2d etcdctl -c {node.config}"
        done = shell(f"{line} put -- a -b")
        self.assertEqual(done.returncode, 0, done.stdout)
        self.assertIn("-b", shell(f"{line} get a --endpoints={node.endpoint}").stdout)
        self.assertEqual(shell(f"ETCDCTL_ENDPOINTS= {line} del a").returncode, 2)
        auth = {"user": "root", "passwordFile": str(node.root / "missing")}
        node.configure(etcd={**node.keys["etcd"], "auth": auth})
        self.assertIn("could not read the password", shell(f"{line} get a").stdout)

    @long
    def test_etcdctl(self) -> None:
        """It reaches an etcd that is not at etcdctl's default address."""
        self.begin_without_store(newest())
        node, key = self.node, RESTART.decode()
        self.gateway.put(key, "garbage")
        refused = command(node, "restart", "--rolling", "--yes", code=1).err
        line, shell = refused.split("`")[-2], shell_without_defaults(node)
        self.assertIn(str(node.config), line)
        self.assertEqual(node.e2d("endpoints").code, 0)
        done = shell(line)
        self.assertEqual(self.content(RESTART), {}, done.stdout)
