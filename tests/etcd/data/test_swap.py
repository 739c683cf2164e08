"""Tests of `e2d.etcd.data.swap`."""

from __future__ import annotations

import os
import shutil
from datetime import UTC, datetime
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.swap import finish_swap, set_aside, unfinished_swap
from e2d.interfaces import DataDirectoryError

NOW_AT = datetime(2026, 3, 1, 12, 30, 15, tzinfo=UTC)
NAME = "20260301T123015Z-older-generation-1"


class Disk(SynchronousTestCase):
    """Test cases with a data directory that has a member."""

    def setUp(self) -> None:
        """Given ``member/`` with a file that must never be lost."""
        self.path = Path(self.mktemp()).absolute()
        self.member = self.path / "member"
        self.member.mkdir(parents=True)
        (self.member / "data").write_text("precious")
        self.own = self.path / "e2d"
        self.own.mkdir()
        self.intent = self.own / "swap.json"
        self.target = self.own / "aside" / NAME

    def assert_set_aside(self) -> None:
        """Check that the data is complete, set aside, and the swap finished."""
        self.assertFalse(self.member.exists())
        self.assertEqual((self.target / "member" / "data").read_text(), "precious")
        self.assertIsNone(unfinished_swap(str(self.path)))


class SetAsideTests(Disk):
    """`set_aside` moves within the data directory, and never deletes."""

    def set_aside(self, reason: str = "older generation") -> str:
        """Set the member aside."""
        return set_aside(str(self.path), reason, NOW_AT)

    def test_set_aside(self) -> None:
        """The name of the new directory has the time and the reason."""
        self.assertEqual(self.set_aside(), str(self.target / "member"))
        self.assert_set_aside()

    def test_names_differ(self) -> None:
        """Two swaps in one second have different names."""
        first = self.set_aside()
        self.member.mkdir()
        self.assertNotEqual(self.set_aside(), first)
        self.assertEqual(len(os.listdir(self.own / "aside")), 2)

    def test_hostile_reason(self) -> None:
        """A reason can't lead out of the directory."""
        where = self.set_aside("../../Élan vital/" + "x" * 200)
        self.assertTrue(where.startswith(str(self.own / "aside" / "20260301T")))
        self.assertTrue(os.path.isdir(where))

    def crowd(self, copies: int) -> None:
        """Make old copies, and a sparse database that is as large as the disk."""
        for number in range(copies):
            (self.own / "aside" / f"x-{number}").mkdir(parents=True)
        (self.member / "snap").mkdir()
        with (self.member / "snap/db").open("wb") as file:
            file.truncate(shutil.disk_usage(self.path).total)
        self.addCleanup(shutil.rmtree, self.path)

    def test_no_room(self) -> None:
        """Without room nothing moves, and one short line says where the copies are."""
        self.crowd(300)
        error = self.assertRaises(DataDirectoryError, self.set_aside)
        self.assertRegex(str(error), "the 300 already set aside: only .* MiB are free")
        self.assertIn(f"rm -r {self.own}/aside/NAME", str(error))
        self.assertNotIn("x-1", str(error))
        self.assertTrue((self.member / "data").exists())
        self.assertEqual(len(os.listdir(self.own / "aside")), 300)

    def test_hundreds(self) -> None:
        """With room, any number of copies is kept."""
        self.crowd(300)
        os.truncate(self.member / "snap/db", 4096)
        self.set_aside()
        self.assertEqual(len(os.listdir(self.own / "aside")), 301)

    def test_first_copy(self) -> None:
        """The first copy is never refused: there is no other to remove."""
        self.crowd(0)
        self.set_aside()
        self.assert_set_aside()

    def test_replacement_built(self) -> None:
        """Restored data that is already on the disk needs no more room."""
        self.crowd(1)
        (self.own / "restoring/member").mkdir(parents=True)
        self.assertTrue(os.path.isdir(self.set_aside()))

    def test_unfinished(self) -> None:
        """While a swap is unfinished, no other can start."""
        self.intent.write_text('{"aside": "x-1"}')
        error = self.assertRaises(DataDirectoryError, self.set_aside)
        self.assertIn("interrupted", str(error))
        self.assertTrue((self.member / "data").exists())


class FinishSwapTests(Disk):
    """After a kill at any step, the next e2d finishes the swap."""

    def finish(self) -> None:
        """Finish the swap, with a kill after each step, and once more."""
        finish_swap(str(self.path))
        finish_swap(str(self.path))

    def test_nothing_intended(self) -> None:
        """Without an intent nothing moves."""
        self.finish()
        self.assertTrue((self.member / "data").exists())

    def test_intent_half_written(self) -> None:
        """An incomplete intent does not count."""
        (self.own / ".swap.json.tmp").write_text('{"asi')
        self.finish()
        self.assertTrue((self.member / "data").exists())

    def test_after_the_intent(self) -> None:
        """A kill after the intent was written."""
        self.intent.write_text(f'{{"aside": "{NAME}"}}')
        self.finish()
        self.assert_set_aside()

    def test_after_the_first_directory(self) -> None:
        """A kill after the directory for all swaps was made."""
        self.intent.write_text(f'{{"aside": "{NAME}"}}')
        (self.own / "aside").mkdir()
        self.finish()
        self.assert_set_aside()

    def test_after_the_second_directory(self) -> None:
        """A kill after the directory for this swap was made."""
        self.intent.write_text(f'{{"aside": "{NAME}"}}')
        self.target.mkdir(parents=True)
        self.finish()
        self.assert_set_aside()

    def test_after_the_rename(self) -> None:
        """A kill after the rename."""
        self.intent.write_text(f'{{"aside": "{NAME}"}}')
        self.target.mkdir(parents=True)
        self.member.rename(self.target / "member")
        self.finish()
        self.assert_set_aside()

    def test_both(self) -> None:
        """If both directories exist, nothing is touched, and an operator must look."""
        self.intent.write_text(f'{{"aside": "{NAME}"}}')
        (self.target / "member").mkdir(parents=True)
        error = self.assertRaises(DataDirectoryError, finish_swap, str(self.path))
        self.assertIn("both exist", str(error))
        self.assertTrue(self.intent.exists())
        self.assertTrue((self.member / "data").exists())

    def test_neither(self) -> None:
        """So it is if neither exists."""
        self.intent.write_text(f'{{"aside": "{NAME}"}}')
        self.member.rename(self.path / "elsewhere")
        error = self.assertRaises(DataDirectoryError, finish_swap, str(self.path))
        self.assertIn("neither exists", str(error))
        self.assertTrue(self.intent.exists())

    def test_hostile_intent(self) -> None:
        """An intent that leads out of the directory is an error."""
        self.intent.write_text('{"aside": "../../../elsewhere"}')
        error = self.assertRaises(DataDirectoryError, finish_swap, str(self.path))
        self.assertIn("'aside'", str(error))
        self.assertTrue((self.member / "data").exists())
