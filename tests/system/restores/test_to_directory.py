"""``e2d snapshot restore --to-dir``, and the commands that it prints."""

import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess

from e2d.etcd.data.database import open_unused_database, read_applied_index
from e2d.etcd.data.first_index import _set_in_database
from tests.harness.etcd.lines import line_at_hand, on_each_line
from tests.harness.machines.disks import mount_disk, with_free_memory
from tests.harness.nodes.agent_commands import CommandCase
from tests.harness.nodes.agents import SECONDS, keys_of, swap_in, wipe
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.watching import until
from tests.options import long

BUILD = ("snapshot", "restore", "--to-dir", "new dir")
QUOTA = 1024 * 1024


def rows(machine, bucket):
    """A bucket of the database that was built."""
    with open_unused_database(f"{machine.root}/new dir/member/snap/db") as database:
        return list(database.pairs(bucket))


class Case(CommandCase):
    """An agent's directory stands for a machine."""

    def sh(self, machine, line):
        """Type a line, which must succeed."""
        line = re.sub(
            r"^e2d(.*) -c \S+", rf"{shlex.join(E2D)}\1 -c {machine.config}", line
        )
        done = machine.run("sh", "-c", line, seconds=SECONDS)
        self.assertEqual(done.code, 0, done)
        return done.out

    def build_others(self, printed, machines):
        """Type their commands, and return what all have printed."""
        lines = re.findall("^  (e2d .*)", printed, re.MULTILINE)
        return [printed, *(self.sh(*e) for e in zip(machines, lines, strict=True))]

    def swap(self, machines, outputs) -> None:
        """Stop all, type the steps, and start all."""
        for machine in machines:
            machine.member.kill()
        for machine, printed in zip(machines, outputs, strict=True):
            self.sh(machine, swap_in(printed))
            machine.member.start()

    def assert_one_cluster(self, members, *, raised=True) -> None:
        """It takes writes, and its members agree, on a Raft index that is raised."""
        revision = self.put("after", "x")
        self.assertGreater(revision, 10**9)
        for member in members:
            self.assertEqual(keys_of(member)["second"], "2")
        found = self.ctl("endpoint", "hashkv", "--cluster", f"--rev={revision}")
        hashes = [answer["HashKV"]["hash"] for answer in found]
        self.assertEqual(hashes, hashes[:1] * len(members))
        for answer in self.ctl("endpoint", "status", "--cluster"):
            self.assertEqual(answer["Status"]["raftIndex"] > 10**15, raised)
        self.assertNotIn("alarms", self.ctl("alarm", "list"))

    def start_sessions(self):
        """Grant leases for a lock, for no key and for a registration; their IDs."""
        names = ("holder", "idle", "registered")
        leases = {name: self.ctl("lease", "grant", "3600")["ID"] for name in names}
        holder, _, registered = (f"{lease:x}" for lease in leases.values())
        self.ctl("put", f"lock/{holder}", "x", f"--lease={holder}")
        self.ctl("put", "my service", "x", f"--lease={registered}")
        return leases

    def alive(self, leases):
        """The names of those that etcd still has."""
        found = {lease["id"] for lease in self.ctl("lease", "list")["leases"]}
        return [name for name, lease in leases.items() if lease in found]

    def outgrow_quota(self, agent) -> None:
        """Write more history than the quota of the next start has room for."""
        for _ in range(10):
            self.put("large", "x" * 120_000)
        self.stored(self.put("large", "no more"), agent)
        for member in self.etcds.nodes:
            member.arguments.append(f"--quota-backend-bytes={QUOTA}")

    def refused(self, agent, word, *words) -> None:
        """The command fails with that word, and leaves nothing."""
        done = agent.e2d(*words)
        self.assertIn(done.code, (1, 2), done)
        self.assertRegex(done.err.splitlines()[-1], f"^Error: .*{word}")
        self.assertEqual(list(agent.root.glob("new dir/*")), [])


class FreshMachinesTests(Case):
    """Only the store is left."""

    def test_three_members(self) -> None:
        """They form one cluster, whose data only fits the quota without its history."""
        members = self.plain(size=3)
        (agent,) = self.guarded(members[0])
        self.put("/own/namespaces/kube-system", "")
        self.put("note", "/leader")
        leases = self.start_sessions()
        brief = self.ctl("lease", "grant", "60")["ID"]
        self.ctl("put", f"brief/{brief:x}", "x", f"--lease={brief:x}")
        self.outgrow_quota(agent)
        agent.kill()
        self.assertGreater(self.fetch(agent).stat().st_size, QUOTA)
        machines = [self.agent(member) for member in members]
        for member in members:
            wipe(member)
        first = machines[0].e2d(*BUILD, "--member=n1")
        self.assertIn("cannot check etcd's flags", first.err)
        self.assertEqual(first.code, 0, first)
        self.assertRegex(first.out, "(?s)copies of the files.*Never use")
        self.assertNotRegex(first.out, "afterwards|Patroni")
        self.assertIn("crictl stop", first.out)
        outputs = self.build_others(first.out, machines[1:])
        self.assertNotIn("--attempt", outputs[1])
        self.assertRegex(first.out, "--initial-cluster n1=[^,]*,n2=[^,]*,n3=")
        for machine, member in zip(machines, members, strict=True):
            machine.variables = {"ETCD_DATA_DIR": str(member.directory / member.name)}
        self.swap(machines, outputs)
        self.assert_one_cluster(members)
        self.assertEqual(self.alive(leases), ["registered"])
        self.assertIn(f"lock/{leases['holder']:x}", keys_of(members[0]))
        self.assertIn("Restart the clients", first.out)
        self.assertRegex(first.out, f"lock/{leases['holder']:x} stays .* lease revoke")
        self.assertIn("wait 66 seconds", first.out)


class MemoryTests(Case):
    """A cgroup's files show 150 MiB of free memory."""

    def test_only_beside_a_member(self) -> None:
        """The command is refused only where a member runs."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        agent.program = (*with_free_memory(150), *agent.program)
        self.refused(agent, "add memory", *BUILD)
        agent.program = ("unshare", "--pid", "--fork", "--mount-proc", *agent.program)
        agent.command(*BUILD)


@long
class JoiningTests(Case):
    """The restored cluster grows."""

    def test_idle_cluster(self) -> None:
        """A new member of etcd 3.6 starts, although no client writes."""
        (member,) = self.plain(line_at_hand("3.6"))
        (agent,) = self.guarded(member)
        self.swap([agent], [agent.command(*BUILD)])
        self.stored(self.put("third", "3"), agent)
        url = self.etcds.new_peer_url()
        self.ctl("member", "add", "n2", "--learner", f"--peer-urls={url}")
        added = agent.status()["loop"]["turns"]
        until("the agent is idle", lambda: agent.status()["loop"]["turns"] > added + 3)
        new = self.etcds.prepare("n2", {"n1": member.peer_url, "n2": url}, url)
        new.start()
        pattern = r'"applied snapshot".*?leader-snapshot-index":(\d+)'
        index = until("it has the data", lambda: re.search(pattern, new.log()))[1]
        turns = agent.status()["loop"]["turns"]
        until("the agent looks", lambda: agent.status()["loop"]["turns"] > turns + 1)
        # Otherwise it would wait for an unrelated write, such as that of a backup.
        (leader,) = json.loads(self.etcds.etcdctl("endpoint", "status", "-w", "json"))
        self.assertGreater(leader["Status"]["raftIndex"], int(index))
        until("it serves", lambda: "ready to serve client requests" in new.log())


@long
@on_each_line
class LineTests(Case):
    """On each release of etcd."""

    def test_beside_old_cluster(self, line) -> None:
        """Later writes and snapshots change nothing, and the agent goes on."""
        members = self.plain(line, 3)
        (agent,) = self.guarded(members[0])
        machines = [agent, *map(self.agent, members[1:])]
        first = agent.command(*BUILD)
        self.stored(self.put("second", "later"), agent)
        agent.command("snapshot", "save")
        outputs = self.build_others(first, machines[1:])
        for bucket in (b"key", b"lease"):
            self.assertEqual(rows(agent, bucket), rows(machines[2], bucket))
        self.swap(machines, outputs)
        self.assert_one_cluster(members)
        self.stored(self.put("third", "3"), agent)
        self.assertEqual(self.fetched(agent)["third"], "3")

    def test_quotas_and_leases(self, line) -> None:
        """Members agree, although one keeps the history and the others compact it."""
        members = self.plain(line, 3)
        (agent,) = self.guarded(members[0])
        lease = format(self.ctl("lease", "grant", "900")["ID"], "x")
        self.ctl("put", "leased", "x", f"--lease={lease}")
        for number in range(16):
            self.put(f"large-{number}", "x" * 45_000)
        for number in range(5):
            self.put("deleted", str(number))
        self.stored(self.ctl("del", "deleted")["header"]["revision"], agent)
        agent.kill()
        machines = list(map(self.agent, members))
        for member in members:
            wipe(member)
        for machine, member in zip(machines[1:], members[1:], strict=True):
            machine.configure(etcd={"quotaBackendBytes": QUOTA})
            member.arguments.append(f"--quota-backend-bytes={QUOTA}")
        install(machines[2], PREVIOUS)
        outputs = [machines[0].command(*BUILD, "--member=n1")]
        commands = re.findall("^  e2d (.*)", outputs[0], re.MULTILINE)
        for machine, words in zip(machines[1:], commands, strict=True):
            outputs.append(machine.command(*shlex.split(re.sub(r" -c \S+", "", words))))
            self.assertLess(len(rows(machine, b"key")), len(rows(machines[0], b"key")))
            self.assertEqual(rows(machine, b"lease"), rows(machines[0], b"lease"))
        for machine, member in zip(machines, members, strict=True):
            machine.variables = {"ETCD_DATA_DIR": str(member.directory / member.name)}
        self.swap(machines, outputs)
        self.assert_one_cluster(members)
        self.assertEqual(keys_of(members[1])["leased"], "x")
        self.ctl("lease", "revoke", lease)
        self.assert_one_cluster(members)
        self.assertNotIn("leased", keys_of(members[2]))


@long
class OtherTests(Case):
    """Other setups, and mistakes."""

    def wrapped(self, agent, script) -> None:
        """Have a script run before each temporary etcd."""
        path = agent.root / "etcd"
        real = self.etcds.line.binary("etcd")
        path.write_text(f'#!/bin/sh\n[ $# = 1 ] || {{ {script}; }}\nexec {real} "$@"\n')
        path.chmod(0o755)
        agent.configure(etcd={"binary": str(path)})

    def test_by_hand(self) -> None:
        """The steps by hand also end below the quota, and without sessions."""
        members = self.plain()
        (agent,) = self.guarded(*members)
        leases = self.start_sessions()
        self.outgrow_quota(agent)
        self.restore_as_printed(agent, members, "snapshot", "restore")
        self.assert_one_cluster(members, raised=False)
        self.assertEqual(self.alive(leases), ["registered"])

    def test_snapshot_ahead_of_the_clock(self) -> None:
        """The index is above that of the snapshot, also with the printed attempt."""
        (member,) = self.plain()
        agent = self.agent(member)
        file = agent.root / "saved.db"
        self.etcds.etcdctl("snapshot", "save", str(file))
        _set_in_database(str(file), 8 * 10**15)
        content = file.read_bytes()
        file.write_bytes(content + hashlib.sha256(content).digest())
        two = f"--initial-cluster=n1={member.peer_url},n2={self.etcds.new_peer_url()}"
        words = (*BUILD, str(file), two)
        built = f"{agent.root}/new dir/member/snap/db"
        attempt = re.search(r"--attempt \S+", agent.command(*words))[0]
        self.assertEqual(read_applied_index(built), 8_000_100_000_000_000)
        shutil.rmtree(agent.root / "new dir")
        agent.command(*words, *attempt.split())
        self.assertEqual(read_applied_index(built), 8_000_100_000_000_000)

    def test_other_addresses(self) -> None:
        """The flags in etcd's file show that the old list does not fit."""
        (agent,) = self.guarded(*self.plain())
        agent.stop()
        wipe(self.etcds.nodes.pop())
        urls = {name: self.etcds.new_peer_url() for name in ("n1", "other")}
        members = [self.etcds.prepare(name, urls, url) for name, url in urls.items()]
        machines = list(map(self.agent, members))
        for machine in machines:
            flags = dict(
                word[2:].partition("=")[::2] for word in machine.member.arguments
            )
            (machine.root / "etcd.yaml").write_text(json.dumps(flags))
            machine.variables = {"ETCD_CONFIG_FILE": "etcd.yaml"}
        self.refused(machines[0], "--initial-cluster", *BUILD)
        cluster = ",".join(map("=".join, urls.items()))
        first = machines[0].command(*BUILD, "--initial-cluster", cluster)
        self.swap(machines, self.build_others(first, machines[1:]))
        self.assert_one_cluster(members)

    def test_second_spelling(self) -> None:
        """A member that was listed with a zero before its port has not moved."""
        (member,) = self.plain()
        (listed,) = self.ctl("member", "list")["members"]
        second = ":0".join(member.peer_url.rsplit(":", 1))
        self.ctl("member", "update", f"{listed['ID']:x}", "--peer-urls", second)
        (agent,) = self.guarded(member)
        agent.stop()
        flags = dict(word[2:].partition("=")[::2] for word in member.arguments)
        (agent.root / "etcd.yaml").write_text(json.dumps(flags))
        agent.variables = {"ETCD_CONFIG_FILE": "etcd.yaml"}
        self.swap([agent], [agent.command(*BUILD)])
        self.assert_one_cluster([member])

    def test_guarded_with_own_log(self) -> None:
        """TLS, users, encryption, a learner and ``--wal-dir``. The swap runs once."""
        (member,) = self.plain(secure=True)
        wipe(member)
        member.arguments.append(f"--wal-dir={member.directory}/the log")
        member.start()
        self.ctl(
            "member", "add", "l", "--learner", "--peer-urls", self.etcds.new_peer_url()
        )
        for words in (
            "user add root:secret",
            "user grant-role root root",
            "auth enable",
        ):
            self.ctl(*words.split())
        phrase = self.etcds.directory / "phrase"
        phrase.write_text("a long passphrase\n")
        sealed = {"encryption": True, "passphraseFile": str(phrase)}
        (agent,) = self.guarded(member, snapshot=sealed)
        for inside in ("n1/new", "the log/new"):
            self.refused(agent, "outside", *BUILD[:3], str(member.directory / inside))
        printed = self.agent(member).command(*BUILD, "--key", str(phrase))
        self.assertIn("Authentication is on", printed)
        self.swap([agent], [printed])
        self.stored(self.put("third", "3"), agent)
        member.kill()
        self.assertNotEqual(agent.run("sh", "-c", swap_in(printed)).code, 0)
        member.start()
        self.assertGreater(self.ctl("get", "third")["kvs"][0]["mod_revision"], 10**9)
        self.assertTrue(self.ctl("auth", "status")["enabled"])
        self.assertEqual(len(self.ctl("member", "list")["members"]), 1)

    def test_refusals(self) -> None:
        """Nothing is built that would not work. No two attempts share a cluster ID."""
        (member,) = self.plain(line_at_hand("3.5"))
        (agent,) = self.guarded(member)
        self.stored(self.put("large", "x" * 120_000), agent)
        agent.stop()
        two = f"--initial-cluster=n1={member.peer_url},n2={self.etcds.new_peer_url()}"
        ids = set()
        for source in ((), (), (str(self.fetch(agent)),)):
            steps = json.loads(agent.command(*BUILD, *source, two, "--json"))["steps"]
            ids.add(rows(agent, b"members")[0][0])
            self.assertIn("not empty", agent.e2d(*BUILD).err)
            shutil.rmtree(agent.root / "new dir")
        self.assertEqual(len(ids), 3)
        attempt = re.search(r"--attempt \S+", " ".join(steps))[0].split()
        dry = agent.e2d(*BUILD, *source, two, *attempt, "--dry-run")
        self.assertEqual(dry.code, 0, dry)
        self.assertIn("Nothing was built", dry.out)
        self.assertNotIn("--initial-cluster", dry.err)
        self.refused(agent, "this machine runs n1", *BUILD, two, "--member=n2")
        self.refused(agent, "another state", *BUILD, two, *attempt)
        self.refused(agent, "no voter", *BUILD, "--member=n2")
        self.refused(agent, "no member", *BUILD, "--initial-cluster=n1")
        self.refused(agent, "need --to-dir", *BUILD[:2], "--member=n1")
        agent.configure(etcd={"binary": line_at_hand("3.6").binary("etcd")})
        self.refused(agent, "needs etcd 3.5", *BUILD)
        agent.configure(etcd=None)
        agent.variables = {"PATH": "/nonexistent"}
        self.refused(agent, "needs etcd 3.5", *BUILD, "--dry-run")
        self.refused(agent, "needs etcd 3.5", *BUILD)
        member.kill()
        agent.variables = {"ETCD_DATA_DIR": "x", "ETCD_QUOTA_BACKEND_BYTES": "200000"}
        self.refused(agent, "no writes", *BUILD)

    def test_disks(self) -> None:
        """Full disks are refused. The data goes to a mount point, and to its owner."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        agent.stop()
        wipe(member)
        small = member.directory / "small"
        data = member.directory / member.name
        mount_disk(self, small, 8)
        mount_disk(self, data, 1024)
        self.refused(agent, "free", *BUILD[:3], str(small))
        self.assertEqual(os.listdir(small), [])
        agent.variables = {"ETCD_DATA_DIR": str(small)}
        self.refused(agent, "free", *BUILD)
        os.chown(data, 4242, 4242)
        agent.variables = {"ETCD_DATA_DIR": str(data)}
        (data / "member").symlink_to(small)
        self.refused(agent, "member is a symbolic link", *BUILD)
        (data / "member").unlink()
        self.swap([agent], [agent.command(*BUILD)])
        self.assertEqual((data / "member/snap/db").stat().st_uid, 4242)
        self.assert_one_cluster([member])

    def test_interrupted(self) -> None:
        """Neither Ctrl-C nor a kill leaves any data."""
        (agent,) = self.guarded(*self.plain())
        agent.stop()
        mark = agent.root / "started"
        self.wrapped(agent, f"touch {mark}; exec sleep 1000")
        for number in (signal.SIGINT, signal.SIGKILL):
            command = [*E2D, *BUILD, "-c", str(agent.config)]
            with subprocess.Popen(
                command, cwd=agent.root, env=agent.environment(), stderr=subprocess.PIPE
            ) as process:
                until("etcd is started", mark.exists, SECONDS)
                process.send_signal(number)
                self.assertNotIn(b"Traceback", process.communicate(timeout=SECONDS)[1])
            self.assertNotEqual(process.returncode, 0)
            until("it is empty", lambda: not any(agent.root.glob("new dir/*")), SECONDS)
            mark.unlink()
