"""Snapshots that a person has saved or kept outlast e2d's own."""

import json
import os
from pathlib import Path

from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import newest
from tests.harness.nodes.agent_commands import CommandCase
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import RestoreTestCase, command, save, start
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long

TWO = {"last": 2, "hourly": 0, "daily": 0, "weekly": 0}


def snapshot(node, *words):
    """What a command of ``e2d snapshot`` prints as JSON."""
    return json.loads(command(node, "snapshot", *words, "--json").out)


def versions(directory):
    """Those of the snapshots in a store."""
    return {path.stem[-8:] for path in directory.glob("*/*/*.snap")}


class KeepTests(RestoreTestCase):
    """One node keeps two snapshots in its store, and one in the copy."""

    def push(self, cluster, node):
        """Let e2d take snapshots until the store and the copy have pruned one."""
        save(cluster, node)
        own = node.view()["snapshots"]["newest"]["version"]
        until("it is copied", lambda: own in versions(self.copy), FORMING, POLL)

        def is_pruned():
            save(cluster, node)
            return own not in versions(self.store) | versions(self.copy)

        until("both stores are pruned", is_pruned, FORMING, POLL)

    def test_story(self) -> None:
        """It is saved, outlasts a rekey and a restore by name, and is missed."""
        self.copy = Path(self.mktemp()).absolute()
        self.copy.mkdir()
        old, new = Path(self.mktemp()).absolute(), Path(self.mktemp()).absolute()
        old.write_text("ab" * 32)
        new.write_text("cd" * 32)
        copy = {"file": f"file://{self.copy}/", "interval": "1s"}
        settings = self.directory() | {
            "retention": TWO,
            "encryption": True,
            "keyFiles": str(old),
            "continuous": {"enabled": False},
            "copy": copy | {"retention": TWO | {"last": 1}},
        }
        cluster, node = self.alone(snapshot=settings)
        node.ctl("put", "colour", "blue")
        kept = snapshot(node, "save", "--name", "before-migration", "--keep", "7y")
        node.ctl("put", "colour", "red")
        taken = command(node, "snapshot", "save", "--name=before-migration", code=1)
        self.assertIn("already named", taken.err)
        done = command(node, "snapshot", "save")
        self.assertIn("snapshot.retention.last", done.err)
        plain = done.out.split()[1]
        self.push(cluster, node)
        self.assertLessEqual({kept["version"], plain}, versions(self.store))

        snapshot(node, "keep", plain, "--name=audit", "--for=forever")
        for _ in range(2):
            snapshot(node, "save")
        self.push(cluster, node)
        for store in (self.store, self.copy):
            self.assertLessEqual({kept["version"], plain}, versions(store))
        shortened = command(node, "snapshot", "keep", "audit", "--for=0", code=2)
        self.assertIn("--yes", shortened.err)
        snapshot(node, "keep", "audit", "--for=0", "--yes")
        self.push(cluster, node)
        self.assertNotIn(plain, versions(self.store) | versions(self.copy))

        node.stop()
        node.configure(snapshot=settings | {"keyFiles": str(new)})
        snapshot(node, "rekey", "--key", str(old))
        node.serve()
        self.assert_restored_by_name(cluster, node, kept)
        self.assert_missed(node, kept)

    def assert_restored_by_name(self, cluster, node, kept) -> None:
        """Its data comes back, and it is kept in the replaced generation."""
        command(node, "snapshot", "restore", "before-migration", "--yes")
        node.wait_ready(FORMING)
        self.assertEqual(node.ctl("get", "colour", "--print-value-only"), "blue\n")
        cluster.written.clear()
        save(cluster, node)
        snapshot(node, "prune", "--yes")
        for store in (self.store, self.copy):
            self.assertIn(kept["version"], versions(store))

    def assert_missed(self, node, kept) -> None:
        """Its deletion is a warning until it is back from the copy."""

        def is_watched():
            return kept["version"] in node.ctl("get", "/.e2d/inventory")

        until("the new generation watches it", is_watched, FORMING, POLL)
        self.assertNotIn("E2D-W58", node.log())
        node.stop()
        for path in self.store.glob(f"{kept['name']}.*"):
            path.unlink()
        node.serve()

        def warning():
            found = (node.view() or {}).get("warnings", ())
            return next((one for one in found if "E2D-W58" in one), None)

        missed = until("it is missed", warning, FORMING, POLL)
        self.assertIn(kept["version"], missed)
        command(
            node,
            "snapshot",
            "copy",
            f"--from=file://{self.copy}/",
            f"--to=file://{self.store}/",
        )
        until("it is back", lambda: not warning(), 2 * FORMING, POLL)


@long
class BucketTests(LogCase):
    """Three nodes on S3, with TLS, users and encryption."""

    def test_named(self) -> None:
        """One node saves, another renames, and the third finds it by that name."""
        _cluster, (first, second, third) = self.secured(newest())

        def saved():
            done = first.e2d("snapshot", "save", "--name=early", "--json")
            return not done.code and json.loads(done.out)

        version = until("all nodes have told their settings", saved)["version"]
        snapshot(second, "keep", "early", "--name=audit", "--for=forever")
        self.assertEqual(snapshot(third, "show", "audit")["version"], version)
        command(third, "snapshot", "verify", "early", code=1)
        self.assertRegex(command(third, "snapshot", "list").out, "audit .* forever")

    def test_large_snapshot_is_handed_on(self) -> None:
        """One that is too large to be copied at once reaches another bucket whole."""
        self.cluster_ = self.backed_up(
            requiredClusterSize=1,
            discovery=None,
            snapshot=self.bucket() | self.sealed(),
        )
        self.cluster_.variables = CREDENTIALS
        (node,) = self.cluster_.found(1)
        gateway = Gateway(node.client)
        self.addCleanup(gateway.close)
        for number in range(24):
            gateway.put(f"large/{number}", os.urandom(1 << 19).hex())
        saved = snapshot(node, "save")
        archive = self.bucket()["file"]
        copied = snapshot(node, "copy", saved["version"], f"--to={archive}")
        self.assertTrue(copied["encrypted"])
        node.stop()
        node.configure(snapshot=node.keys["snapshot"] | {"file": archive})
        (listed,) = snapshot(node, "list")["snapshots"]
        self.assertGreater(listed["stored_bytes"], 8 << 20)
        command(node, "snapshot", "verify", saved["version"])


@long
class AgentTests(CommandCase):
    """An agent has the same commands."""

    def test_commands(self) -> None:
        """It keeps, lists, copies and prunes, each with JSON."""
        (member,) = self.plain(newest())
        (agent,) = self.guarded(member)

        def run(*words):
            return json.loads(agent.command("snapshot", *words, "--json"))

        version = run("save")["version"]
        self.assertEqual(run("keep", version, "--for=7y", "--name=x")["label"], "x")
        agent.command("snapshot", "verify", "x", "--drill")
        (listed,) = [one for one in run("list")["snapshots"] if one["label"] == "x"]
        self.assertEqual((listed["by_hand"], listed["drill"]["passed"]), (True, True))
        self.assertIn(version, [one["version"] for one in run("drills")["drills"]])
        archive = Path(self.mktemp()).absolute()
        archive.mkdir()
        run("copy", "x", f"--to=file://{archive}/")
        self.assertEqual(versions(archive), {version})
        self.assertNotIn(version, run("prune", "--dry-run")["would_remove"])


@long
class OldNodeTests(RestoreTestCase):
    """Nodes of the last release."""

    def test_refused(self) -> None:
        """Until the last node is upgraded, only a plain ``save`` works."""
        cluster = self.backed_up()
        new, other, old = nodes = cluster.prepare(3)
        install(old, PREVIOUS)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        save(cluster, new)

        def await_pruners(*names):
            def agrees():
                return new.view()["settings"]["old_pruners"] == list(names)

            until(f"{names} could prune", agrees, FORMING, POLL)

        await_pruners(old.name)
        version = snapshot(new, "save")["version"]
        asked = (("save", "--keep=7y"), ("keep", version, "--for=1d"))
        for words in asked:
            refused = command(new, "snapshot", *words, code=1)
            self.assertRegex(refused.err, f"e2d 1.6 .* {old.name},")
        self.assertEqual(len(list(self.store.glob("*/*/*.bookmark"))), 1)
        command(old, "snapshot", "verify")
        install(old)  # the command is new, and the daemon is not
        self.assertIn("1.6", command(old, "snapshot", *asked[0], code=1).err)
        old.stop()
        self.assertIn("1.6", command(old, "snapshot", *asked[0], code=1).err)
        self.assertIn(old.name, command(new, "snapshot", *asked[0], code=1).err)
        old.start()
        await_pruners()
        cluster.await_voters(*cluster.nodes)
        other.crash()  # it is known to have upgraded
        until("two have a quorum", lambda: not new.e2d("snapshot", *asked[0]).code)


@long
class OldAgentTests(CommandCase):
    """An agent of the last release."""

    def test_refused(self) -> None:
        """A keep is refused while it runs."""
        (member,) = self.plain(newest())
        (new,) = self.guarded(member)
        self.assertIn("kept forever", new.e2d("snapshot", "save", "--name=first").err)
        old = self.agent(member)
        install(old, PREVIOUS)
        old.start()
        old.await_code(None)
        for words in (("save", "--keep=1d"), ("keep", "first", "--for=forever")):
            refused = new.e2d("snapshot", *words)
            self.assertEqual(refused.code, 1, refused)
            self.assertIn("backup agent of e2d 1.6", refused.err)
        old.stop()
        new.command("snapshot", "save", "--keep=1d")
        new.command("snapshot", "verify", "first")
