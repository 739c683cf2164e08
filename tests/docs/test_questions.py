"""The answers of docs/guide/setup/questions.rst are short, and lead to other pages."""

from __future__ import annotations

import re

from twisted.trial.unittest import SynchronousTestCase

from tests.docs.pages import DOCS

_, *_PARTS = re.split(
    r"(?m)^(.+)\n([-~])\2+$", (DOCS / "guide/setup/questions.rst").read_text()
)
ANSWERS = {
    heading: text
    for heading, underline, text in zip(*[iter(_PARTS)] * 3, strict=True)
    if underline == "~"
}


def count_sentences(text: str) -> int:
    """The number of sentences. One may begin in lower case, as with "etcd"."""
    prose = re.sub(r"``[^`]+``", "literal", text).strip()
    return len(re.split(r"[.?!][)*]*\s+", prose))


class QuestionsTests(SynchronousTestCase):
    """The details stay on the pages that the answers link to."""

    def test_questions_are_found(self) -> None:
        """The other tests see the questions, and no other headings."""
        self.assertIn("journalctl", ANSWERS["Where is the log?"])
        self.assertEqual([each for each in ANSWERS if not each.endswith("?")], [])

    def test_three_sentences(self) -> None:
        """No answer has more than three sentences."""
        long = [each for each, text in ANSWERS.items() if count_sentences(text) > 3]
        self.assertEqual(long, [])

    def test_link(self) -> None:
        """Each answer links to a page. Sphinx checks that the page exists."""
        link = re.compile(r":(doc|ref):`")
        bare = [each for each, text in ANSWERS.items() if not link.search(text)]
        self.assertEqual(bare, [])

    def test_counting(self) -> None:
        """A full stop in a version or a literal ends no sentence."""
        text = "Use 3.6. etcd reads ``a. b``.\n**Is it up?** See :doc:`logs`.\n"
        self.assertEqual(count_sentences(text), 4)
