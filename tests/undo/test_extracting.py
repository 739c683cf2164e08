"""A snapshot with only chosen keys, from random histories and through the command."""

from __future__ import annotations

import errno
import hashlib
import json
import os
from io import BytesIO
from pathlib import Path
from random import Random
from types import SimpleNamespace

from click.testing import CliRunner

from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.bbolt.reader import open_database
from e2d.archive.bbolt.writer import open_for_writing
from e2d.archive.database import RevisionFinder
from e2d.archive.rows import compacted_revision
from e2d.cli.backups import access
from e2d.cli.backups import reading as commands
from e2d.snapshots.opening import store_of_file
from e2d.undo import extracting
from tests.archive.bbolt.databases import reading, rows_of
from tests.options import examples, slow, thorough
from tests.simulation.changed import load_changed
from tests.snapshots.restoring.databases import Model
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import result

PREFIXES = (b"/a/", b"/b/", b"/a/secret/", b"/c/", b"/.e2d/", b"/_e2d/")
EMPTIED = (b"alarm", b"auth", b"authUsers", b"authRoles", b"members", b"later")


def history(chance: Random) -> Model:
    """Puts with distinct values, deletes, leases and compactions."""
    model = Model()
    leases = [0, 0, *(model.grant(60, lease) for lease in (5, -7, 1 << 60))]
    for number in range(chance.choice([5, 60, 400])):
        key = b"%bname%03d" % (chance.choice(PREFIXES), chance.randrange(30))
        if key in model.keys and chance.random() < 0.4:
            model.delete(key)
        else:
            padding = bytes(chance.choice([0, 100, 100, 9000]))
            model.put(key, b"<value %d>" % number + padding, chance.choice(leases))
        if chance.random() < 0.01:
            model.compact()
    for prefix in chance.sample(PREFIXES, len(PREFIXES)):
        model.put(prefix + b"last", b"<last of %b>" % prefix)
    return model


def with_other_buckets(path: Path) -> bytes:
    """A database in which each bucket that must stay behind has a secret."""
    data = BytesIO(path.read_bytes())
    file = open_for_writing(data)
    for bucket in EMPTIED:
        file.replace(bucket).add([(b"name", b"<secret>")])
    data.truncate(file.commit())
    return data.getvalue()


class HistoryTests(SynchronousTestCase):
    """The file is compared with a model of etcd."""

    def test_progress(self) -> None:
        """Choosing among the keys counts, although it does not read the database."""
        path, model, amounts, read_bytes = Path(self.mktemp()), Model(), [], []
        for number in range(100):
            model.put(b"/%d" % (number % 30), bytes(1000))
        model.save(str(path))
        whole = path.read_bytes()

        def read(offset: int, size: int) -> bytes:
            read_bytes.append(size)
            return whole[offset : offset + size]

        chosen = extracting.ChosenKeys((b"/",), ())
        with path.open("w+b") as file:
            extracting.extract(read, model.revision, chosen, file, bool, amounts.append)
        choosing = sum(amounts) - sum(read_bytes)
        self.assertAlmostEqual(choosing / len(whole), 1, places=2)

    def check(self, seed: int, code=extracting) -> None:
        """Extract from one history, with one of two ways to choose."""
        chance, path = Random(seed), Path(self.mktemp())
        model = history(chance)
        model.save(str(path))
        whole = with_other_buckets(path)
        prefixes, kept = chance.choice(
            [((b"",), (b"/a/", b"/b/", b"/c/")), ((b"/a/", b"/b/"), (b"/a/", b"/b/"))]
        )
        chosen = code.ChosenKeys(prefixes, (b"/a/secret/",))
        with path.open("w+b") as file:
            code.extract(reading(whole), model.revision, chosen, file, lambda: None)
        content, after = path.read_bytes(), Model.load(str(path))
        wanted = {
            key: stored
            for key, stored in model.keys.items()
            if key.startswith(kept) and b"secret" not in key
        }
        assert after.keys == wanted, "the keys differ"
        assert set(after.leases) == {key.lease for key in wanted.values()} - {0}, (
            "lease"
        )
        assert content.count(b"<value ") + content.count(b"<last") == len(wanted), "old"
        assert content.count(b"/name") + content.count(b"/last") == len(wanted), "names"
        assert b"secret" not in content, "a secret"
        assert content[-32:] == hashlib.sha256(content[:-32]).digest()
        old, new = (open_database(reading(each)) for each in (whole, content))
        assert new.buckets().keys() == old.buckets().keys()
        assert rows_of(content, b"cluster") == rows_of(whole, b"cluster") != []
        finder = RevisionFinder()
        finder.update(content)
        revisions = {after.revision, finder.finish(), compacted_revision(new)}
        assert revisions == {model.revision}, "the revision differs"

    @slow
    def test_histories(self) -> None:
        """It has the chosen keys as they are, and no byte of anything else."""
        for seed in range(examples(40)):
            with self.subTest(seed=seed):
                self.check(seed)

    @thorough
    def test_mutants(self) -> None:
        """The check notices each of these mistakes."""
        module = "undo.extracting"
        for finding, *edit in (
            ("the keys differ", "max(position)", "min(position)"),
            ("the keys differ", "_OWN = (PREFIX, VOLATILE)", "_OWN = (PREFIX,)"),
            ("lease", "row[:1]).fetchone()", "row[:1])"),
            ("the revision differs", 'yield last, b""', "pass"),
        ):
            code = load_changed(self.id(), [module], [(module, *edit)], [module])
            with self.assertRaises(AssertionError) as raised:
                for seed in range(40):
                    self.check(seed, code[module])
            self.assertEqual(str(raised.exception), finding)


class CommandTests(SynchronousTestCase):
    """``e2d snapshot fetch`` reads a file, and writes into an empty directory."""

    def setUp(self) -> None:
        """The secrets have moved from ``/old/`` to ``/shop/secrets/``."""
        model = Model()
        for key in b"/old/x /shop/a /shop/secrets/x /other /\xff /.e2d/size".split():
            model.put(key, b"value")
        model.delete(b"/old/x")
        self.source = self.mktemp()
        model.save(self.source)
        self.directory = Path(self.mktemp())
        self.directory.mkdir()
        self.output = f"{self.directory}/out"

        def with_store(_configuration, run, path, _as_of):
            with access.store_errors():
                pool = SimpleNamespace(run=at_once)
                return result(run(pool, store_of_file(path, at_once)))

        self.patch(access, "with_store", with_store)

    def fetch(self, options: str):
        """Run the command."""
        words = [self.source, "-c", "-", "--output", self.output, *options.split()]
        return CliRunner().invoke(commands.fetch, words, "{}")

    def refusal(self, options: str) -> str:
        """What the command says if it fails, and leaves no file."""
        done = self.fetch(options)
        self.assertEqual((done.exit_code, os.listdir(self.directory)), (1, []))
        return done.output

    def test_json(self) -> None:
        """``--exclude`` alone chooses all other keys, and keys may be escaped."""
        done = self.fetch(r"--exclude /shop/secrets/ --exclude /\xff --json")
        document = json.loads(done.stdout)
        counts = [document[name] for name in ("revision", "keys", "excluded")]
        self.assertEqual(counts, [8, 2, 2])
        self.assertEqual([*Model.load(self.output).keys], [b"/shop/a", b"/other"])
        self.assertEqual(os.stat(self.output).st_mode & 0o777, 0o600)

    def test_useless_exclusion(self) -> None:
        """It is mistyped, matches only the history, or lies outside the prefixes."""
        for options in (
            "--exclude /other --exclude /shop/secret/",
            "--exclude /old/",
            "--prefix /shop/ --exclude /other",
        ):
            self.assertIn(f"{options.split()[-1]} matches none", self.refusal(options))

    def test_useless_prefix(self) -> None:
        """It is mistyped, or has only deleted, excluded or e2d's own keys."""
        for prefix in ("/shp/", "/old/", "/shop/secrets/", "/.e2d/"):
            options = f"--prefix /shop/ --prefix {prefix} --exclude /shop/secrets/"
            self.assertIn(f"no key below --prefix {prefix},", self.refusal(options))
        self.assertIn("has no key, apart", self.refusal("--exclude /"))

    def test_standard_output(self) -> None:
        """No file named ``-`` is made, while the reader of a pipe gets a sentence."""
        self.assertIn("standard output", self.refusal("--prefix /shop/ --output -"))

    def test_full_disk(self) -> None:
        """The message names the disk that is full."""

        def full(*_arguments):
            raise OSError(errno.ENOSPC, "No space left on device")

        self.patch(extracting, "append_checksum", full)
        self.assertIn(f"{self.output}: could not write", self.refusal("--prefix /"))
        self.patch(extracting, "scratch_file", full)
        self.assertIn("TMPDIR", self.refusal("--prefix /"))

    def test_interrupted(self) -> None:
        """No file has a name before the end, and none is left."""
        seen = []

        def interrupt(_file):
            seen.append(os.listdir(self.directory))
            raise CancelledError

        self.patch(extracting, "append_checksum", interrupt)
        self.refusal("--prefix /shop/")
        self.assertEqual(seen, [[]])
