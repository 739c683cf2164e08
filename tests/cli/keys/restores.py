"""Runs ``e2d keys restore`` on a simulated etcd with objects of Kubernetes."""

from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from random import Random
from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups.options import KeyOptions
from e2d.cli.backups.output import progress_bar
from e2d.cli.backups.session import Session
from e2d.cli.keys import restore_keys
from e2d.cli.keys.restore_keys import Restore
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.sources import look_at_cluster
from tests.undo.documents import claim, stored, volume
from tests.undo.simulated import now, one_etcd

ROOT = b"/registry/"
ALL = Kubernetes(ROOT)
CLAIM = "persistentvolumeclaims/shop/data"
OLD_DISK = {CLAIM: claim("old", "a"), "persistentvolumes/a": volume("a", "old")}
NEW_DISK = {CLAIM: claim("new", "b"), "persistentvolumes/b": volume("b", "new")}
SET = "statefulsets/shop/db"
DATABASE = {SET: stored("StatefulSet", "db")}
POD = {"pods/shop/db": stored("Pod", "pod", "StatefulSet/db")}
SHOP = {"namespaces/shop": stored("Namespace", "shop")}


def without(*names):
    """The cluster, with exclusions."""
    return Kubernetes(ROOT, excluded=tuple(ROOT + name.encode() for name in names))


class RestoreCase(SynchronousTestCase):
    """Names of objects are keys without the root."""

    def setUp(self) -> None:
        """An etcd with a namespace."""
        self.clock = Clock()
        self.client, _ = one_etcd(self.clock, Random(0))
        self.put(SHOP)

    def put(self, objects):
        """Write objects, or delete them for None. Returns the revision."""
        for name, value in objects.items():
            key = ROOT + name.encode()
            if value:
                now(self.client.put(key, value, None))
            else:
                now(self.client.delete(key, None))
        return now(self.client.revision())

    def get(self, name):
        """An object, or None."""
        found = now(self.client.get(ROOT + name.encode()))
        return found and found.value

    def lose(self, objects, changes=()) -> None:
        """Create objects, and delete them in a span that may have more changes."""
        self.good = self.put(objects)
        self.last = self.put(dict.fromkeys(objects) | dict(changes))

    def confirm_after(self, meanwhile, **options):
        """Run `restore` without ``--yes``, and call a function while it asks."""
        self.patch(restore_keys, "confirm_with_reactor", lambda _question: meanwhile())
        return self.restore(yes=False, **options)

    def restore(self, selection=ALL, fails=None, *, writes=False, **options):
        """Restore the span with ``--yes``, and return what was said."""
        cluster = now(look_at_cluster(self.clock, self.client, progress_bar))
        session = Session(
            clock=self.clock,
            client=self.client,
            cluster=cluster,
            backups=None,
            quota=SimpleNamespace(require=succeed, take=succeed),
        )
        unset = ("generation", "back_to", "overwrite", "dry_run", "path", "as_json")
        usual = {"overwrite": False, "until": self.last, "yes": True}
        options = dict.fromkeys(unset) | usual | options
        asked = Restore(
            selection=selection,
            wanted=self.good,
            opening=KeyOptions(files=(), unsigned=False),
            **options,
        )
        with redirect_stdout(StringIO()) as out, redirect_stderr(StringIO()):
            running = Deferred.fromCoroutine(asked.run(session))
            self.clock.pump([0.1] * 10 + [1] * 200)
        if fails:
            self.assertEqual(self.put({}) > cluster.revision, writes)
            out.write(str(self.failureResultOf(running, fails).value))
        else:
            self.successResultOf(running)
        return out.getvalue()
