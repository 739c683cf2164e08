"""What tests of ``e2d keys history``, ``diff`` and ``restore`` share."""

import json
import os
import pty
import re
import shlex
import subprocess
from base64 import b64decode

from tests.harness.clients.load import Gateway
from tests.harness.etcd.histories import b64
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command
from tests.harness.watching import until


def numbered(count, value=b""):
    """So many keys of ``/k/``, each with a value of its own."""
    return {b"/k/%05d" % number: b"%d" % number + value for number in range(count)}


class UndoCase(LogCase):
    """One node, which `begin` starts; ``self.gateway`` is its client."""

    def begin(self, etcd, **options):
        """The options are those of `LogCase.one`."""
        self.cluster_, self.node = self.one(etcd, **options)

    def begin_without_log(self, etcd):
        """It has its first snapshot."""
        off = {"interval": "1h", "continuous": {"enabled": False}}
        self._serve(etcd, {}, snapshot=self.directory() | off)
        until("it has a snapshot", lambda: any(self.store.glob("*/*/0*.json")))

    def begin_without_store(self, etcd, **keys):
        """The keys are of the section ``etcd``."""
        self._serve(etcd, keys)

    def _serve(self, etcd, keys, **others):
        cluster = self.cluster(etcd, requiredClusterSize=1, discovery=None, **others)
        self.node = cluster.add("n1")
        self.gateway = Gateway(self.node.client)
        self.addCleanup(self.gateway.close)
        self.restart_with(**keys)

    def restart_with(self, **keys):
        """Change keys of the section ``etcd``."""
        if self.node.alive:
            self.node.stop()
        self.gateway.close()
        self.node.configure(etcd=self.node.keys["etcd"] | keys)
        self.node.serve()

    def advised(self, text, name):
        """The words of a command in some output."""
        return shlex.split(re.search(f"e2d keys ({name} .*)", text)[1])

    def keys(self, *words, code=0):
        """Run one of the commands."""
        return command(self.node, "keys", *words, code=code)

    def confirm_after(self, meanwhile, *words, code=0):
        """Run a command, call a function while it asks, say yes; return its output."""
        node = self.node
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        with subprocess.Popen(
            [*node.program, "keys", *words, "-c", str(node.config)],
            env=node.environment(),
            stdin=terminal,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            said = ""
            while not said.endswith("Go on?"):
                character = process.stdout.read(1)
                self.assertTrue(character, said)
                said += character
            try:
                meanwhile()
            finally:
                os.write(keyboard, b"y\n")
            said += process.stdout.read()
        self.assertEqual(process.returncode, code, said)
        return said

    def told(self, *words):
        """The JSON of one of the commands."""
        return json.loads(self.keys(*words, "--json").out)

    def write(self, pairs, lease=0):
        """Put keys in transactions, and return the last revision."""
        puts = [
            {"request_put": {"key": b64(key), "value": b64(value), "lease": lease}}
            for key, value in pairs.items()
        ]
        for at in range(0, len(puts), 100):
            answer = self.gateway.call("/v3/kv/txn", success=puts[at : at + 100])
        return int(answer["header"]["revision"])

    def delete(self, prefix):
        """Delete a prefix, and return the revision."""
        answer = self.gateway.call("/v3/kv/deleterange", **_range(prefix))
        return int(answer["header"]["revision"])

    def content(self, prefix):
        """The keys of a prefix with their values."""
        found = self.gateway.call("/v3/kv/range", **_range(prefix)).get("kvs", [])
        return {b64decode(e["key"]): b64decode(e.get("value", "")) for e in found}

    def compact(self):
        """Let the log have all, and then compact all history."""
        revision = self.gateway.put("compacted", "x")
        self.stored(revision, self.node)
        self.node.ctl("compact", "--physical", str(revision))


def _range(prefix):
    return {"key": b64(prefix), "range_end": b64(prefix[:-1] + bytes([prefix[-1] + 1]))}
