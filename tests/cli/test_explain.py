"""Tests of `e2d.cli.explain`."""

from __future__ import annotations

import re

from click.testing import CliRunner, Result

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.runbook import read_pages
from e2d.cli.explain import page_text
from e2d.cli.program import program
from e2d.cli.text import WIDTH
from e2d.model.codes import Code

MARKUP = r"(?m)``|\*\*|:\w+:|^ *\.\. |::( |$)|=="

PAGE = """\
E2D-W99: nothing
================

What to do
----------

Look at :doc:`E2D-W98`, or say ``e2d
status``: **never** `this`.

#. One.
#. Two, and
   its rest.

* A point.
"""


def explain(*arguments: str) -> Result:
    """Run the command."""
    return CliRunner().invoke(program, ["explain", *arguments], prog_name="e2d")


class ExplainTests(SynchronousTestCase):
    """The output of ``e2d explain``."""

    def test_page(self) -> None:
        """A code shows its whole page, from the title to the remedy."""
        result = explain("E2D-W06")
        self.assertEqual(result.exit_code, 0)
        self.assertTrue(result.output.startswith("E2D-W06: the data directory is"))
        self.assertIn("\n\nWhat to do\n\n  Mount the disk.", result.output)

    def test_as_people_type_it(self) -> None:
        """Short forms of codes are understood."""
        whole = explain("E2D-W06").output
        for typed in ("W06", "w6", "e2d-w06", "e2dw06"):
            self.assertEqual(explain(typed).output, whole, typed)

    def test_list(self) -> None:
        """Without a code, all codes are listed."""
        lines = explain().stdout.splitlines()
        codes = {code.value for code in Code}
        self.assertEqual({line[:7] for line in lines}, codes)
        self.assertIn("E2D-W07  paused", lines)

    def test_typo(self) -> None:
        """The nearest code is suggested, and nothing else is printed."""
        result = explain("E2D-W066")
        self.assertEqual(result.exit_code, 2)
        self.assertEqual(
            result.output,
            "Error: there is no code E2D-W066: did you mean E2D-W06? `e2d explain`"
            " lists all\n",
        )

    def test_nonsense(self) -> None:
        """Without a similar code there is no suggestion, and the text is printable."""
        self.assertEqual(
            explain("\x1bquota").output,
            "Error: there is no code ?quota: `e2d explain` lists all\n",
        )


class PageTests(SynchronousTestCase):
    """How a page looks in a terminal."""

    def test_plain_text(self) -> None:
        """Headings, paragraphs and lists, without marks that only Sphinx reads."""
        self.assertEqual(
            page_text(PAGE),
            "E2D-W99: nothing\n\nWhat to do\n\n"
            "  Look at E2D-W98, or say `e2d status`: *never* `this`.\n\n"
            "  1. One.\n  2. Two, and its rest.\n\n"
            "  * A point.",
        )

    def test_pages_of_the_manual(self) -> None:
        """A link that leaves the runbook says where it leads."""
        self.assertEqual(
            page_text("See :doc:`/stores`. :doc:`../restoring` has more."),
            "  See the manual's page stores. The manual's page restoring has more.",
        )

    def test_other_codes(self) -> None:
        """A link with words of its own names the code once."""
        self.assertEqual(
            page_text("A :doc:`slow disk <E2D-W50>`, or :doc:`E2D-W51 <E2D-W51>`."),
            "  A slow disk (E2D-W50), or E2D-W51.",
        )

    def test_literal_blocks(self) -> None:
        """They are set off, and never wrapped."""
        line = "ping " * 30 + "it"
        for source in ("Run::\n\n  {}", "Run:\n\n.. code-block:: text\n\n   {}"):
            self.assertEqual(page_text(source.format(line)), f"  Run:\n\n    {line}")

    def test_every_page(self) -> None:
        """No page has markup that only Sphinx understands, or too long lines."""
        for code, source in read_pages().items():
            text = page_text(source)
            self.assertEqual(re.findall(MARKUP, text), [], code)
            prose = [line for line in text.splitlines() if f"\n{line}\n" not in source]
            self.assertLessEqual(max(map(len, prose)), WIDTH, code)
            self.assertNotIn("\n- ", source, f"{code}: list items begin with *")
