"""``e2d wait --for safe-to-stop --reserve`` on real nodes."""

from __future__ import annotations

import signal

from tests.harness.nodes.conditions import fails, holds
from tests.harness.snapshots.restores import command, lose, start
from tests.options import long, scaled
from tests.system.maintenance.rebooting import RESERVE, RebootCase, boot


class RebootTests(RebootCase):
    """Three members."""

    timeout = 600

    @long
    def test_before_the_reboot(self):
        """Restarts of e2d, and commands that give up, leave the turn where it is."""
        holder, other, _ = self.cluster().found()
        command(holder, *RESERVE)
        waiting = self.ask(other)
        for end in holder.kill, holder.stop:
            end()
            holder.serve()
            late = command(other, *RESERVE, "--timeout", f"{scaled(6):.0f}s", code=1)
            self.assertIn("has the turn", late.err)
        waiting.send_signal(signal.SIGINT)
        self.assertNotEqual(waiting.wait(), 0)
        fails(other, "safe-to-stop", "has the turn")
        self.assertIn("has the turn", other.e2d("restart", "--yes").err)
        command(holder, *RESERVE)

    @long
    def test_full_database(self):
        """A turn ends under NOSPACE too, and the repair follows."""
        cluster = self.cluster(etcd={"quotaBackendBytes": 16 << 20})
        holder, other, _ = cluster.found()
        command(holder, *RESERVE)
        for number in range(200):
            if other.etcdctl("put", f"large/{number}", "x" * 120_000).code:
                break
        other.ctl("del", "--prefix", "large/")
        self.assertIn("NOSPACE", other.etcdctl("alarm", "list").out)
        command(holder, *RESERVE, "--timeout", "3s", code=1)
        holder.stop()
        boot(holder)
        command(other, *RESERVE)
        other.ctl("put", "key", "value")

    @long
    def test_restored(self):
        """A turn in the backup means nothing to the restored cluster."""
        cluster = self.backed_up()
        holder, other, _ = nodes = cluster.found()
        command(holder, *RESERVE)
        cluster.write(holder)
        holds(holder, "backed-up")
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        self.assertIn("boot_id", other.etcdctl("get", "/.e2d/restart").out)
        command(other, *RESERVE)
