"""The shipped Compose file and the single container, as the manual runs them."""

from __future__ import annotations

import json
import os
import re
import shutil
from pathlib import Path

from e2d.cli.init.files import cluster_secrets
from tests.harness.cases import SynchronousTestCase
from tests.harness.containers.compose import (
    ENDPOINTS,
    INIT,
    PATIENCE,
    SERVICES,
    START,
    ComposeTestCase,
    OnPodman,
    containers,
)
from tests.harness.containers.podman import IMAGE, Podman
from tests.harness.containers.writer import Writer
from tests.harness.etcd.lines import newest
from tests.harness.manual.installing import script
from tests.harness.packaging.environments import must, run
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long
from tests.packaging.tree import ROOT

SECOND = ("COMPOSE_PROJECT_NAME=second", *(f"E2D_PORT_{n}=300{n}" for n in range(3)))
CONFIG = "config/e2d.yaml"
SHIPPED = (ROOT / "deploy/compose" / CONFIG).read_text()


@long
class ComposeTests(ComposeTestCase):
    """Docker Compose runs ``deploy/compose`` on Docker's engine."""

    past_events = ("--since=1", "--until=0s")

    def passes_health_check(self, name: str) -> bool:
        """Run a container's health check now."""
        field = "{{json .Config.Healthcheck.Test}}"
        _, *check = json.loads(self.engine("inspect", "--format", field, name))
        return not self.engine.attempt("exec", name, *check).code

    def paste(self, text: str) -> None:
        """Run the two commands of Compose in a text, which must succeed."""
        lines = re.findall(r"(?m)^ +docker compose (.*)", text)
        self.assertEqual(len(lines), 2, text)
        for line in lines:
            self.shell(f"docker compose {line}")

    def await_halt(self, code: str) -> None:
        """Wait until all nodes have halted for this cause."""
        for name in containers():
            until(
                f"{name} names the cause",
                lambda name=name: code in self.engine.logs(name),
                PATIENCE,
                poll=1,
            )
            self.assertFalse(self.passes_health_check(name))

    def assert_halts(self, *variables: str) -> None:
        """With the wrong configuration, no node takes its volume for empty."""
        self.compose("up --detach", *variables)
        self.await_halt("E2D-H32")
        self.compose("down")

    def reads(self, user: int, name: str) -> bool:
        """Whether a user of the host can read a file of the project."""
        ids = (f"--reuid={user}", f"--regid={user}", "--clear-groups")
        return not run("setpriv", *ids, "cat", name, cwd=self.project).code

    def refusal_of_init(self, options: str = "") -> str:
        """``init`` fails, and changes no file. Return its message."""

        def files() -> dict[Path, bytes]:
            paths = self.project.rglob("*")
            return {path: path.read_bytes() for path in paths if path.is_file()}

        before = files()
        # With --rm, Compose on podman 4.3 exits with 0 whatever the container does.
        done = self.attempt(f"{options} run --name refused init")
        self.engine("rm", "refused")
        self.assertEqual(done.code, 1)
        self.assertIn("only for a new cluster", done.out + done.err)
        self.assertEqual(files(), before)
        return done.out + done.err

    def assert_greets(self) -> None:
        """The cluster has the key of the manual's first steps."""
        self.compose("exec etcd-0 e2d wait --for serving")
        self.assertIn("hello", self.compose("exec etcd-0 e2d etcdctl get greeting"))

    def lose(self, *services: str) -> None:
        """Kill containers, delete them with their volumes, and start new ones."""
        self.compose(f"kill {' '.join(services)}")
        self.compose(f"rm --force {' '.join(services)}")
        self.engine("volume", "rm", *(f"e2d_{each}" for each in services))
        self.bring_back()

    def bring_back(self) -> None:
        """Start the missing containers, and leave the others running."""
        running = set(self.engine("ps", "--quiet").split())
        # On podman 4.3, a plain `up` replaces all containers.
        self.compose("up --detach --no-recreate")
        self.assertLess(running, set(self.engine("ps", "--quiet").split()))

    def new_checkout(self) -> None:
        """Replace the project's directory with the one that is shipped."""
        shutil.rmtree(self.project)
        shutil.copytree(ROOT / "deploy/compose", self.project)

    @step
    def lose_checkout(self, keep: Path) -> None:
        """With ``keep/``, a new checkout continues on the volumes."""
        self.new_checkout()
        self.assertIn("put its keep/ here", self.refusal_of_init())
        shutil.copytree(keep, self.project / "keep")
        other_ca = cluster_secrets()["node/pki/ca.crt"]
        (self.project / "keep/node/pki/ca.crt").write_bytes(other_ca)
        self.assertIn("does not use the CA in keep/", self.attempt(INIT).err)
        shutil.copytree(keep, self.project / "keep", dirs_exist_ok=True)
        self.compose(INIT)
        self.bring_back()
        self.compose("exec etcd-0 e2d wait --for serving")
        self.assertIn("hello", self.compose("exec etcd-0 e2d etcdctl get greeting"))
        self.compose("down")

    def test_init_after_halt(self) -> None:
        """Without ``init`` no etcd starts. It then works, with private files."""
        os.chown(self.project, 1234, 1234)
        self.compose("up --detach")
        self.await_halt("E2D-H33")
        for name in containers():
            self.assertEqual(self.engine("exec", name, "ls", "data"), "e2d")
        for line in (INIT, *START):
            self.compose(line)
        self.assertIn("https://", self.compose("exec etcd-0 e2d etcdctl member list"))
        # sed saves by renaming, and this user is not in the nodes' group.
        edit = "setpriv --reuid=1234 --regid=1234 --clear-groups sed -i '$a # edited'"
        self.shell(f"{edit} node/e2d.yaml")
        self.compose("exec etcd-0 grep edited /etc/e2d/e2d.yaml")
        for name in (".env", "node/e2d.yaml", "keep/escrow.key"):
            self.assertTrue(self.reads(1234, name), name)
            self.assertFalse(self.reads(4321, name), name)

    def test_init(self) -> None:
        """After ``init``, clients need a certificate, and the backups restore."""
        os.chown(self.project, 1234, 1234)
        (settings := self.project / ".env").write_text("E2D_PORT_0=2379")
        self.compose(f"{INIT} --help")
        self.compose(INIT)
        self.assertEqual(settings.read_text(), "E2D_PORT_0=2379\nE2D_CONFIG=./node\n")
        self.assertEqual((self.project / "node/e2d.yaml").stat().st_uid, 1234)
        self.assertEqual((self.project / CONFIG).read_text(), SHIPPED)
        keep = (self.project / "keep").rename(self.engine.directory / "keep")
        self.assertEqual({path.stat().st_uid for path in keep.rglob("*")}, {1234})
        for line in START:
            self.compose(line)
        start_over = self.refusal_of_init()
        self.assertIn("DELETING ALL ITS DATA", start_over)
        self.assertNotIn("down --volumes", self.refusal_of_init("-p two"))
        self.compose("exec etcd-0 e2d snapshot save")
        self.assertNotRegex(self.compose("exec etcd-0 e2d status"), "E2D-W5[34]")
        tests, restore = (keep / "README").read_text().split("If the host is lost")
        self.assertNotIn("-c node/e2d.yaml", tests + restore)
        self.assertIn(INIT, restore)
        self.paste(tests.replace("<keep/", f"<{keep}/"))
        self.compose("down")
        self.assert_halts("E2D_CONFIG=./config")
        settings.unlink()
        self.assertIn("back into .env", self.attempt("up --detach").err)
        self.assertEqual(self.engine("ps", "--all", "--quiet"), "")

        self.lose_checkout(keep)

        # Only the store and keep/ are left, as on a new host.
        self.engine("volume", "rm", *(f"e2d_{each}" for each in SERVICES))
        self.new_checkout()
        shutil.copytree(keep, self.project / "keep")
        self.assertIn("recover --new-cluster", self.compose(INIT))
        self.assertIn("requireSnapshot", (self.project / "node/e2d.yaml").read_text())
        self.bring_back()
        etcdctl = (
            "env",
            "-i",
            f"--chdir={keep}/client",
            f"{newest().directory}/etcdctl",
        )
        for name, endpoint in zip(containers(), ENDPOINTS, strict=True):
            self.engine.wait_healthy(name)
            server = ("--cacert=ca.crt", f"--endpoints=https://{endpoint}")
            get = (*etcdctl, *server, "get", "greeting")
            done = self.engine.run(*get, "--cert=client.crt", "--key=client.key")
            self.assertEqual(must(done).out, "greeting\nhello\n")
        self.assertNotEqual(self.engine.run(*get).code, 0)

        self.start_over_with_passwords(start_over, keep)

    @step
    def start_over_with_passwords(self, advice: str, keep: Path) -> None:
        """After the advised commands, ``init`` makes new keys, and takes options."""
        self.paste(advice)
        shutil.rmtree(self.project / "keep")
        self.compose(f"{INIT} --passwords")
        self.assertNotEqual(
            (self.project / "node/pki/ca.crt").read_text(),
            (keep / "client/ca.crt").read_text(),
        )
        for line in START:
            self.compose(line)
        self.assertIn("true", self.compose("exec etcd-0 e2d etcdctl auth status"))

    def test_keys_in_config(self) -> None:
        """Init of 1.5 put its files there. The cluster halts on the tracked file."""
        self.compose(INIT)
        for name in ("e2d.yaml", "pki"):
            (self.project / "node" / name).replace(self.project / "config" / name)
        shutil.rmtree(self.project / "node")
        (self.project / ".env").unlink()
        for line in START:
            self.compose(line)
        self.assert_greets()
        self.assertIn("/compose/config/pki", self.refusal_of_init())
        self.compose("down")
        written = (self.project / CONFIG).read_text()
        (self.project / CONFIG).write_text(SHIPPED)
        self.assert_halts()
        (self.project / CONFIG).write_text(written)
        self.compose("up --detach")
        self.assert_greets()

    def test_story(self) -> None:
        """The cluster heals after each loss, while a client writes."""
        with self.writer.writing():
            first = self.start()
            self.reload()
            self.kill_one(first)
            self.down_and_up(first)
            self.lose_one_volume(first)
            second = self.lose_two_volumes(first)
            self.second_project_with_same_store(second)
            self.second_project(second)
            self.lose_all_volumes(second)

    @step
    def start(self) -> int:
        """In a trial, three nodes serve without TLS, on the host's loopback."""
        self.choose_trial()
        for line in START:
            self.compose(line)
        self.assertIn("-p e2d down --volumes", self.refusal_of_init())
        cluster_id = self.healed()
        for name, endpoint in zip(containers(), ENDPOINTS, strict=True):
            self.assertEqual(self.engine("port", name), f"2379/tcp -> {endpoint}")
            self.assertTrue(self.passes_health_check(name))
        self.compose("exec etcd-0 etcdctl endpoint health --cluster")
        return cluster_id

    @step
    def reload(self) -> None:
        """The manual's command reloads all nodes, and the engine sees no ``kill``."""

        def warning() -> list[str]:
            statuses = (self.compose(f"exec {each} e2d status") for each in SERVICES)
            return [status for status in statuses if "E2D-W54" in status]

        with (self.project / "config/e2d.yaml").open("a") as file:
            file.write("acknowledged: [E2D-W54]\n")
        self.assertEqual(len(warning()), 3)
        self.shell(script("compose-reload"))
        until("no node warns", lambda: not warning(), PATIENCE, poll=1)
        options = (*self.past_events, "--format={{.Status}}")
        events = self.engine("events", *options).splitlines()
        self.assertEqual({"start", "kill"} & set(events), {"start"})

    @step
    def kill_one(self, cluster_id: int) -> None:
        """Two nodes serve without the third, which then rejoins."""
        self.compose("kill etcd-0")
        self.writer.next_write()
        self.bring_back()
        self.assert_continues(cluster_id)

    @step
    def down_and_up(self, cluster_id: int) -> None:
        """The cluster continues in new containers, all at new addresses."""
        old = set(map(self.engine.address, containers()))
        self.compose("down")
        self.engine("network", "create", "takes-the-old-subnet")
        self.compose("up --detach")
        self.assertEqual(old & set(map(self.engine.address, containers())), set())
        self.assert_continues(cluster_id)

    @step
    def lose_one_volume(self, cluster_id: int) -> None:
        """An empty node replaces the member that had its name."""
        self.lose("etcd-1")
        self.assert_continues(cluster_id)

    @step
    def lose_two_volumes(self, old: int) -> int:
        """A new cluster has every acknowledged write."""
        self.lose("etcd-0", "etcd-2")
        new = self.healed()
        self.assertNotEqual(new, old)
        self.assertEqual(self.writer.lost(), [])
        return new

    @step
    def second_project_with_same_store(self, cluster_id: int) -> None:
        """Empty nodes with the same names do not restore a cluster that still runs."""
        store = self.engine("volume", "inspect", "-f", "{{.Mountpoint}}", "e2d_backups")
        self.compose("up --detach", *SECOND, f"E2D_BACKUPS={store}")
        until(
            "the second project sees the heartbeat of the first",
            lambda: "E2D-H30" in "".join(map(self.engine.logs, containers("second"))),
            PATIENCE,
            poll=2,
        )
        for name in containers("second"):
            self.assertFalse(self.passes_health_check(name))
            self.engine("exec", name, "test", "!", "-e", "data/member")
        self.compose("down --volumes", *SECOND)
        self.assert_continues(cluster_id)

    @step
    def second_project(self, cluster_id: int) -> None:
        """With its own store, a second project is another, empty cluster."""
        self.compose("up --detach", *SECOND)
        self.engine.wait_healthy("second-etcd-0-1")
        self.assertEqual(Writer(self.engine, lambda: ["127.0.0.1:3000"]).keys(), set())
        self.compose("down --volumes", *SECOND)
        self.assert_continues(cluster_id)

    @step
    def lose_all_volumes(self, old: int) -> None:
        """A new cluster has every write that had reached the store."""
        stored = self.writer.next_write().revision

        def has_stored(name: str) -> bool:
            changes = self.engine.status(name)["snapshots"]["changes"] or {}
            return (changes.get("revision") or 0) >= stored

        until("it is stored", lambda: any(map(has_stored, containers())), poll=1)
        self.lose(*SERVICES)
        self.assertNotEqual(self.healed(), old)
        for write in self.writer.lost():
            self.assertEqual(write.cluster_id, old)
            self.assertGreater(write.revision, stored)


@long
class DockerOnlyTests(ComposeTestCase):
    """What podman's service does not do as Docker does."""

    def test_build_as_ordinary_user(self) -> None:
        """The build gets past keys that it cannot read, and its context has none."""
        top = self.engine.directory / "checkout"
        shutil.copytree(self.project, top / "deploy/compose")
        shutil.copy(ROOT / ".dockerignore", top)
        wanted = {"README.md", "packaging/Containerfile", "build/dist/e2d.tar.gz"}
        keys = {f"deploy/compose/{each}/pki/ca.key" for each in ("config", "node")}
        for name in (*wanted, *keys, "keep/escrow.key", "build/dist/e2d.deb"):
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_text("FROM localhost/e2d\nCOPY . /src\n")
        for name in keys:
            os.chown((top / name).parent, 7980, 7980)
            (top / name).parent.chmod(0o700)
        # Without these capabilities, root is subject to file modes like any user.
        ordinary = "setpriv --bounding-set=-dac_override,-dac_read_search"
        self.shell(f"cd {top}/deploy/compose; {ordinary} docker compose build")
        find = ("--entrypoint=find", IMAGE, "/src", "-type", "f", "-printf", "%P ")
        self.assertEqual(set(self.engine("run", "--rm", *find).split()), wanted)

    def test_logs_rotate(self) -> None:
        """A node that writes 80 MB of messages keeps at most 50."""
        flood = "yes $(printf %01000d 0) | head -c 80000000"
        self.shell(
            f"docker compose run -d --name loud --entrypoint sh etcd-0 -c '{flood}'"
        )
        self.engine("wait", "loud")
        log = Path(self.engine("inspect", "--format={{.LogPath}}", "loud"))
        sizes = [path.stat().st_size for path in log.parent.glob("*.log*")]
        self.assertTrue(40e6 < sum(sizes) < 51e6, sizes)


@long
class PodmanComposeTests(OnPodman, ComposeTests):
    """The same on podman's service."""

    past_events = ("--stream=false",)


@long
class SingleContainerTests(SynchronousTestCase):
    """One container on a published port."""

    def setUp(self) -> None:
        """Start the engine."""
        self.podman = Podman(self)

    def assert_outlives_container(self, options: str = "") -> None:
        """The manual's command serves, and continues its cluster in a new container."""
        line = script("run-single").replace("--detach", f"--detach {options}")
        writer = Writer(self.podman, lambda: ENDPOINTS[:1])
        with writer.writing():
            must(self.podman.run("sh", "-c", line))
            cluster_id = writer.next_write().cluster_id
            self.podman("rm", "--force", "--time=0", "e2d")
            must(self.podman.run("sh", "-c", line))
            self.assertEqual(writer.next_write().cluster_id, cluster_id)
        self.assertEqual(writer.lost(), [])
        self.podman("healthcheck", "run", "e2d")
        self.assertIn("serving: ", self.podman("exec", "e2d", "e2d", "status"))

    def test_one_command(self) -> None:
        """It needs no file, but without its arguments the image creates no cluster."""
        done = self.podman.run("podman", "run", "--rm", IMAGE)
        self.assertEqual(done.code, 2)
        self.assertIn("no such file", done.err)
        self.assert_outlives_container()

    def test_arbitrary_user(self) -> None:
        """A user without a name serves on a read-only root, and another's volume."""
        # podman gives a volume to its first user. Docker keeps the image's owner.
        first_use = ("--volume=e2d:/var/lib/e2d", "--entrypoint=chgrp", "--group-add=0")
        self.podman("run", "--rm", *first_use, IMAGE, "0", ".")
        self.assert_outlives_container(
            "--user 123456:0 --passwd=false --cap-drop all"
            " --read-only --read-only-tmpfs=false --tmpfs /tmp"
        )
        self.assertEqual(self.podman("exec", "e2d", "stat", "-c%u", "."), "7980")
