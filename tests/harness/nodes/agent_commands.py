"""A test case for commands with an agent's configuration."""

import os
import re
import shlex

from tests.harness.nodes.agents import SECONDS, AgentTestCase, swap_in, wipe
from tests.harness.nodes.daemon import E2D
from tests.harness.watching import until

ALL = ("--prefix", "")


class CommandCase(AgentTestCase):
    """Follows advice, and expects refusals."""

    def restore_as_printed(self, agent, members, *words) -> None:
        """Run the commands that a refusal prints, and start the members again."""
        done = agent.e2d(*words)
        self.assertEqual(done.code, 2, done)
        self.assertNotIn("Error:", done.err)
        self.assertRegex(done.err, "(?s)Start etcd.*alarm disarm.*its clients")
        fetch, *lines = re.findall(r"^  (e.*)", done.err, re.MULTILINE)
        shrink = re.findall(r"NO_PROXY='\*' (etcdctl [^&\n]*)", done.err)
        self.assertEqual(len(shrink), 2)
        self.assertEqual(len(lines), len(members))
        script = [f"cd {agent.root}", fetch.replace("e2d", shlex.join(E2D), 1)]
        for each in members:
            wipe(each)
            (line,) = (e for e in lines if f" --name {each.name} " in e)
            script += [line, f"ETCD_DATA_DIR={each.directory / each.name}"]
            script += [swap_in(done.err), "rmdir restored.etcd"]
            (each.directory / f"{each.name}.log").unlink()
        swapped = agent.run("sh", "-ec", "\n".join(script))
        self.assertEqual(swapped.code, 0, swapped)
        for each in members:
            each.start()
        until(
            "all have compacted",
            lambda: all("finished scheduled compaction" in e.log() for e in members),
            SECONDS,
        )
        for command in shrink:
            self.ctl(*command.split()[1:])
        self.revoke_as_printed(agent, members[0], done.err)

    def revoke_as_printed(self, agent, member, printed) -> None:
        """Run the loop that revokes the leases of sessions."""
        loop = re.search(r"(?s)\(export .*?done\)", printed)[0]
        variables = [f"PATH={self.etcds.line.directory}:{os.defpath}"]
        variables.append(f"ETCDCTL_ENDPOINTS={member.client}")
        done = agent.run("env", *variables, "sh", "-c", loop)
        self.assertEqual(done.code, 0, done)

    def refused_as_other(self, agent, *commands) -> None:
        """The commands change neither the store nor etcd."""

        def state():
            files = {e: e.read_bytes() for e in self.store.rglob("*") if e.is_file()}
            return files, self.ctl("get", *ALL).get("kvs")

        before = state()
        for words in commands:
            done = agent.e2d(*shlex.split(words))
            self.assertEqual((done.code, done.out), (1, ""), done)
            self.assertRegex(done.err, r"^Error: .*wiped or replaced.*\n$")
        self.assertEqual(state(), before)
