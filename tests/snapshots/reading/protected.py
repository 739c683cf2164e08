"""A test case with stores that secrets protect."""

import json
import shutil
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.packing import OpenedSnapshot
from e2d.config import HostFacts, load
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.snapshots.writing.rekeying import Rekeyer
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import result

RELEASED = Path(__file__).parents[2] / "fixtures/released"


class StoreCase(SynchronousTestCase):
    """
    Stores with a snapshot and a log, each beside the file of its secret.

    A node of e2d 1.1.0 wrote those in ``secret-files-1``.
    """

    def use(self, name, fixture="secret-files-1"):
        """Unpack a store, and configure its secret."""
        root = Path(self.mktemp()).absolute()
        shutil.unpack_archive(RELEASED / f"{fixture}.tar.xz", root, filter="data")
        self.root = root / name
        self.secret = self.root / "secret"
        self.store = DirectoryStore(
            "file:///x/", str(self.root / "store"), str(root / "none"), at_once
        )
        self.snapshot = max(self.root.rglob("*.snap"))
        self.manifest = self.snapshot.with_suffix(".json")
        self.settings = {"encryption": True, "passphraseFile": str(self.secret)}
        if name.startswith("signed"):
            self.settings = {"signingKeyFile": str(self.secret)}

    def keys(self, *files):
        """The configured keys, and those of ``--key``."""
        text = json.dumps({"snapshot": self.settings})
        loaded = load(text, source="test", host=HostFacts(host_ip="127.0.0.1"))
        return load_keys(loaded.configuration, files)

    def verify(self, *files, unsigned=False):
        """Read the newest state, and return the weaknesses of snapshot and log."""
        found = {}
        keys = self.keys(*files)
        fetcher = SnapshotFetcher(self.store, keys, unsigned, warn=found.__setitem__)
        self.backup, _ = result(fetcher.choose_point(None))
        revision = result(fetcher.verify(self.backup, lambda _done: None))
        self.assertGreater(revision, self.backup.manifest.revision)
        return list(found.values())

    def rekey(self, *files, store=None, unsigned=False, **how):
        """Return the problems."""
        keys = self.keys(*files)
        fetcher = SnapshotFetcher(self.store, keys, unsigned)
        return result(Rekeyer(store or self.store, fetcher, keys, **how).rekey_all())[1]

    def replace_secret(self, content):
        """Return the path of the old file."""
        old = self.secret.rename(self.root / "old")
        self.secret.write_bytes(content)
        return str(old)

    def open_alone(self):
        """Decrypt the snapshot without its manifest."""
        pieces = iter([self.snapshot.read_bytes()])
        return b"".join(OpenedSnapshot(pieces, self.keys().opening_keys))

    def edit(self, **fields):
        """Change the manifest."""
        document = json.loads(self.manifest.read_text())
        self.manifest.write_text(json.dumps(document | fields))
