"""Two real servers of Vault go through restores and an undo."""

from __future__ import annotations

import json
import threading
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from twisted.logger import Logger

from tests.harness.children import freeze, thaw
from tests.harness.clients.vault import Vault, vault_missing
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    age_heartbeats,
    command,
    lose,
    start,
)
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long

TTL = 45
"""Longer than a restore would take without its wait."""

DEFAULT_TTL = 15
"""Vault's own ``lock_timeout``."""

ROUNDS = 10
TOKEN = {"policies": ["default"], "ttl": "1h"}


@long
class VaultTests(RestoreTestCase):
    """Nothing restarts Vault, except the last step of `test_restores`."""

    skip = vault_missing()

    def test_restores(self) -> None:
        """Each ends with one active server that reads what etcd has; never with two."""
        self.servers_share_a_lock(TTL)
        with self.one_active_at_a_time():
            self.restore_undoes_a_new_key()
            self.total_loss_ends_the_sessions()
            self.undo_leaves_out_a_released_lock()
            self.failovers_work()
            self.restart_reads_all_secrets()

    def test_busy_holder(self) -> None:
        """The old holder writes nothing with a key that the restore has undone."""
        self.servers_share_a_lock(DEFAULT_TTL)
        for _ in range(ROUNDS):
            self.restore_undoes_a_key_in_use()

    @contextmanager
    def creating_tokens(self, server: Vault) -> Iterator[None]:
        """Ask for two tokens a second, without waiting for the answers."""
        over = threading.Event()

        def create() -> None:
            with ThreadPoolExecutor(64) as pool:
                while not over.wait(0.5):
                    pool.submit(server.call, "POST", "auth/token/create", **TOKEN)

        thread = threading.Thread(target=create)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()

    def key_terms(self) -> set[int]:
        """The numbers of the keys that encrypt the tokens: each value begins so."""
        words = ("get", "--prefix", "/vault/sys/token/id/", "-w", "json")
        rows = json.loads(self.nodes[0].ctl(*words))["kvs"]
        return {int.from_bytes(b64decode(row["value"])[:4]) for row in rows}

    @step
    def restore_undoes_a_key_in_use(self) -> None:
        """Afterwards one server is active, and the other is unsealed and waits."""
        self.etcd.await_voters(*(node.name for node in self.nodes))
        active = self.await_active()
        locks = self.locks()
        with self.creating_tokens(active):
            revision = self.backed_up_revision()
            active.ask("PUT", "sys/rotate")
            until("a token has the new key", lambda: 2 in self.key_terms())
            words = ("--revision", str(revision), "--yes")
            done = command(self.nodes[0], "snapshot", "restore", *words)
            until(
                "the old locks are gone",
                lambda: not locks.keys() & self.locks(),
                FORMING,
            )
        self.assertEqual(self.key_terms(), {1})
        self.assertIn("revoked leases", done.err)
        self.await_active(without=locks).ask("POST", "auth/token/create", **TOKEN)
        self.assert_secrets("first")

    @contextmanager
    def one_active_at_a_time(self) -> Iterator[None]:
        """Neither server is active between two answers in which the other one is."""
        over = threading.Event()
        rounds = []

        def watch() -> None:
            first, second = self.servers
            while not over.wait(0.05):
                rounds.append([each.is_active() for each in (first, second, first)])

        thread = threading.Thread(target=watch)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()
        self.assertIn([False, True, False], rounds)
        self.assertNotIn([True, True, True], rounds)

    def locks(self) -> dict[str, int]:
        """The keys of the holder and of the server that waits, with their leases."""
        words = ("get", "--prefix", "/vault/core/lock/", "-w", "json")
        rows = json.loads(self.nodes[0].ctl(*words)).get("kvs", ())
        return {row["key"]: row["lease"] for row in rows}

    def await_active(self, *, without: dict[str, int] | None = None) -> Vault:
        """Wait until one server is active and the other waits, without these keys."""

        def active() -> Vault | None:
            locks = self.locks()
            if len(locks) != 2 or locks.keys() & (without or {}):
                return None
            return next(filter(Vault.is_active, self.servers), None)

        return until("one Vault is active", active, FORMING + 2 * TTL, 0.5)

    def backed_up_revision(self) -> int:
        """The present revision, once the store has it."""
        answer = json.loads(self.nodes[0].ctl("put", "a", "b", "-w", "json"))
        command(self.nodes[0], "wait", "--for", "backed-up")
        return answer["header"]["revision"]

    def write(self, name: str) -> None:
        """Store a secret."""
        self.await_active().ask("PUT", f"secret/{name}", value=name)

    def assert_secrets(self, *names: str) -> None:
        """The active server reads exactly those that etcd has."""
        active = self.await_active()
        answers = {
            name: active.call("GET", f"secret/{name}")
            for name in ("first", "undone", "second", "third")
        }
        self.assertLessEqual({status for status, _ in answers.values()}, {200, 404})
        read = [body["data"]["value"] for code, body in answers.values() if code == 200]
        keys = self.nodes[0].ctl("get", "--prefix", "/vault/logical/", "--keys-only")
        stored = {key.rpartition("/")[2] for key in keys.split()} & answers.keys()
        self.assertEqual((read, stored), ([*names], {*names}))

    def fail_over(self) -> None:
        """The active server steps down, and the other takes over."""
        former = self.await_active()
        former.ask("PUT", "sys/step-down")
        (other,) = {*self.servers} - {former}
        until("the other Vault is active", other.is_active, FORMING, 0.5)

    @step
    def servers_share_a_lock(self, ttl: int) -> None:
        """Three nodes with TLS, and two unsealed servers."""
        tls = self.tls()
        # With a snapshot a second, the chosen one must not expire before the restore.
        snapshot = self.directory() | {"retention": {"last": 1000}}
        self.etcd = self.backed_up(tls=tls, snapshot=snapshot)
        self.nodes = self.etcd.found()
        files = dict(option.removeprefix("--").split("=") for option in tls.options())
        storage = {
            "address": ",".join(f"https://{node.endpoint}" for node in self.nodes),
            "tls_ca_file": files["cacert"],
            "tls_cert_file": files["cert"],
            "tls_key_file": files["key"],
            "lock_timeout": f"{ttl}s",
        }
        self.servers = [Vault(Path(self.mktemp()).absolute(), storage) for _ in "ab"]
        for server in self.servers:
            self.addCleanup(lambda s=server: Logger().info("{log}", log=s.log()))
            self.addCleanup(server.close)
            server.start()
        made = self.servers[0].ask(
            "PUT", "sys/init", secret_shares=1, secret_threshold=1
        )
        self.unseal_key = made["keys"][0]
        for server in self.servers:
            server.token = made["root_token"]
            server.ask("PUT", "sys/unseal", key=self.unseal_key)
        self.await_active().ask("POST", "sys/mounts/secret", type="kv")
        self.write("first")

    @step
    def restore_undoes_a_new_key(self) -> None:
        """No server goes on with the secret or the encryption key that was undone."""
        revision = self.backed_up_revision()
        self.await_active().ask("PUT", "sys/rotate")
        self.write("undone")
        self.assert_secrets("first", "undone")
        locks = self.locks()
        words = ("--revision", str(revision), "--yes")
        done = command(self.nodes[0], "snapshot", "restore", *words)
        self.assertIn("Restart the clients", done.out)
        self.assertFalse({*locks.values()} & {*self.locks().values()})
        active = self.await_active(without=locks)
        self.assertEqual(active.ask("GET", "sys/key-status")["term"], 1)
        self.write("second")
        self.assert_secrets("first", "second")

    @step
    def total_loss_ends_the_sessions(self) -> None:
        """An automatic restore does the same, and the status has the advice."""
        self.etcd.await_voters(*(node.name for node in self.nodes))
        locks = self.locks()
        self.backed_up_revision()
        lose(*self.nodes)
        age_heartbeats(self.store)
        start(*self.nodes)
        self.etcd.await_voters(*(node.name for node in self.nodes))
        self.await_active(without=locks)
        self.write("third")
        self.assert_secrets("first", "second", "third")
        self.assertIn("Restart the clients", self.nodes[1].e2d("status", "--full").out)

    @step
    def undo_leaves_out_a_released_lock(self) -> None:
        """A secret is deleted and the lock is released. Only the secret comes back."""
        revision = self.backed_up_revision()
        former = self.await_active()
        former.ask("DELETE", "secret/second")
        former.ask("PUT", "sys/step-down")
        until("the lock is released", lambda: len(self.locks()) == 1, FORMING, 0.1)
        words = ("--prefix", "/vault/", "--revision", str(revision), "--yes", "--json")
        freeze(former.pid)  # or it would ask for the lock again in ten seconds
        done = command(self.nodes[0], "keys", "restore", *words)
        self.assertEqual(json.loads(done.out)["counts"]["lock"], 1)
        self.assertEqual(len(self.locks()), 1)
        thaw(former.pid)
        self.assertIn("Restart the clients", done.err)
        self.assert_secrets("first", "second", "third")

    @step
    def failovers_work(self) -> None:
        """Each server becomes active once more."""
        for _ in range(2):
            self.fail_over()
            self.assert_secrets("first", "second", "third")

    @step
    def restart_reads_all_secrets(self) -> None:
        """Nothing was encrypted with a key that etcd lacks."""
        for server in self.servers:
            server.stop()
        for server in self.servers:
            server.start()
            server.ask("PUT", "sys/unseal", key=self.unseal_key)
        self.assert_secrets("first", "second", "third")
