"""The commands with an agent's configuration, beside real etcds."""

import json
import re
import shlex

from e2d.cluster.etcd_keys import encode_lineage
from tests.harness.etcd.lines import line_at_hand, on_each_line
from tests.harness.nodes.agent_commands import ALL, CommandCase
from tests.harness.nodes.agents import keys_of, restore, wipe
from tests.harness.nodes.daemon import E2D
from tests.options import long
from tests.system.agent.cases import BOTH


@long
@on_each_line
class LineTests(CommandCase):
    """On each release of etcd."""

    def test_commands(self, line) -> None:
        """They work with TLS, with or without the agent, and without etcd's tools."""
        (member,) = self.plain(line, secure=True)
        phrase = self.etcds.directory / "phrase"
        phrase.write_text("a long passphrase\n")
        sealed = {"encryption": True, "passphraseFile": str(phrase)}
        (agent,) = self.guarded(member, snapshot=sealed, etcd=None)
        for prepare in (lambda: None, agent.stop):
            prepare()
            agent.variables = {}
            done = agent.run(*E2D, "etcdctl", "-c", str(agent.config), "get", "first")
            self.assertEqual(done.out, "first\n1\n", done)
            agent.variables = {"PATH": "/nonexistent"}
            self.assertEqual(agent.command("endpoints"), f"https://{member.client}\n")
            for words in ("save", "list", "show", "verify", "prune --yes", "rekey"):
                agent.command("snapshot", *words.split())
            self.fetch(agent)
            self.assertIn("first", agent.command("keys", "top"))
            self.assertNotIn("/agents/", agent.command("keys", "history", *ALL))
            self.assertIn("second", agent.command("keys", "diff", "--revision=2"))
            self.assertIn("now: 1", agent.command("keys", "history", *ALL, "--values"))
            between = agent.command("keys", "diff", "--revision=1", "--to=2")
            self.assertIn("0 deleted, 0 changed, 1 added", between)

    def test_restore(self, line) -> None:
        """Three members come back as one cluster, and revisions never go back."""
        members = self.plain(line, 3)
        (agent,) = self.guarded(members[0])
        if line.name == "3.4":
            tools = line_at_hand("3.5").directory
            agent.variables = {"PATH": f"{tools}:/usr/bin"}
        seen = self.put("later", "x")
        words = ("snapshot", "restore", f"--revision={seen - 1}")
        for _ in range(2):
            self.stored(seen, agent)
            self.restore_as_printed(agent, members, *words)
            self.assertEqual([keys_of(each) for each in members], [BOTH] * 3)
            self.assertEqual(len(self.ctl("member", "list")["members"]), 3)
            self.assertGreater(self.put("later", "x"), seen + 500_000_000)
            seen = self.put("later", "x")


@long
class OtherTests(CommandCase):
    """Other clusters, deletes and times."""

    def test_history_after_restore(self) -> None:
        """An incident from before the restore is named, and undone only on request."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        self.put("/registry/namespaces/kube-system", "x")
        good = self.put("/registry/secrets/shop/db", "x")
        self.ctl("del", "/registry/secrets/shop/db")
        self.stored(self.put("later", "x"), agent)
        words = ("snapshot", "restore", f"--revision={good}")
        self.restore_as_printed(agent, [member], *words)
        self.stored(self.put("later", "x"), agent)
        said = agent.command("keys", "history", "--kubernetes", "--since=10m")
        self.assertRegex(said, "(?s)was restored.*deleted secret shop/db")
        self.assertNotRegex(said, "No history|undo:")
        further = shlex.split(re.search("e2d (keys history .*) -c ", said)[1])
        self.assertIn("undo:", agent.command(*further))

    def test_other_clusters(self) -> None:
        """With any ID and any lineage key, only the backups tell of the past."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        agent.command("snapshot", "save")
        agent.stop()
        for flags in ([], ["--initial-cluster-token=other"]):
            wipe(member)
            member.arguments = [*member.arguments, *flags]
            member.start()
            for key in ("stranger", "/.e2d/lineage"):
                self.put(key, encode_lineage("ab" * 8, 1).decode())
                self.refused_as_other(
                    agent,
                    "snapshot save",
                    "snapshot prune --yes",
                    "keys diff --time '0s ago'",
                    "keys restore --prefix '' --revision 1 --overwrite --yes",
                )
                done = agent.e2d("keys", "history", *ALL)
                self.assertIn("only the backups are read", done.err)
                self.assertIn("put second", done.out)
                self.assertNotIn("stranger", done.out)
        self.assertEqual(self.fetched(agent), BOTH)
        member.kill()
        pruned = agent.e2d("snapshot", "prune", "--yes")
        self.assertEqual(pruned.code, 0)
        self.assertIn("cannot check", pruned.err)
        self.restore_as_printed(agent, [member], "recover")
        self.assertEqual(keys_of(member), BOTH)

    def test_delete_without_agent(self) -> None:
        """A delete of all keys is undone in a later generation, compacted or not."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        restore(member, self.fetch(agent), "--bump-revision=1000", "--mark-compacted")
        self.stored(self.put("first", "1"), agent)
        before = self.put("first", "1")
        self.stored(before, agent)
        agent.kill()
        for source in ("cluster", "store"):
            deleted = self.ctl("del", *ALL)["header"]["revision"]
            if source == "store":
                self.ctl("compact", str(deleted))
            words = ("restore", *ALL, f"--revision={before}", "--yes", "--json")
            done = json.loads(agent.command("keys", *words))
            self.assertEqual((done["source"], done["generation"]), (source, 2))
            self.assertEqual(keys_of(member), BOTH)
            self.assertNotIn("kvs", self.ctl("get", "--prefix", "/.e2d/"))
        self.put("/.e2d/lineage", encode_lineage("ab" * 8, 1).decode())
        self.assertIn("has overwritten", agent.e2d("snapshot", "save").err)

    def test_time_and_version(self) -> None:
        """The printed fetch has the version, or the time in a form that stays true."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        version = json.loads(agent.command("snapshot", "save", "--json"))["version"]
        self.stored(self.put("third", "3"), agent)
        agent.stop()
        words = ("snapshot", "restore", "--time=0s ago")
        self.assertRegex(agent.e2d(*words).err, r"fetch --time \d{4}-")
        self.restore_as_printed(agent, [member], *words)
        self.assertEqual(keys_of(member), {**BOTH, "third": "3"})
        self.restore_as_printed(agent, [member], "snapshot", "restore", version)
        self.assertEqual(keys_of(member), BOTH)

    def test_socket(self) -> None:
        """Without its file, the running agent is known by its status."""
        socket = self.plain()[0].directory / "agent.sock"
        agent = self.agent(self.etcds.nodes[0])
        agent.configure(api={**agent.keys["api"], "socket": str(socket)})
        agent.start()
        self.stored(1, agent)
        for words, expected in {
            "gossip members": "configures a backup agent",
            "pause": "configures a backup agent",
            "recover": "etcdutl snapshot restore",
        }.items():
            done = agent.run(*E2D, *words.split(), "--socket", str(socket))
            self.assertIn(expected, done.err)

    def test_broken_log(self) -> None:
        """The command that is offered for the last good revision takes that option."""
        (agent,) = self.guarded(*self.plain())
        for value in "ab":
            self.stored(self.put("third", value), agent)
        agent.stop()
        log = sorted(self.store.rglob("*.log"))[-2]
        log.write_bytes(log.read_bytes()[:-8] + bytes(8))
        done = agent.e2d("snapshot", "verify", "--drill")
        self.assertRegex(done.err, "`e2d snapshot verify --drill .* --revision")
        log.unlink()
        done = agent.e2d("recover")
        self.assertRegex(done.err, "`e2d snapshot restore -c .* --revision")

    def test_no_client_certificate(self) -> None:
        """The CA is enough for an etcd that asks for no certificate."""
        (member,) = self.plain(secure=True)
        member.kill()
        asking = ("--client-cert-auth", "--trusted-ca-file")
        member.arguments = [e for e in member.arguments if not e.startswith(asking)]
        member.start()
        (agent,) = self.guarded(member, certs=None, acknowledged=["E2D-W54"])
        agent.command("snapshot", "save")
        self.assertEqual(agent.e2d("config", "check").err, "")
