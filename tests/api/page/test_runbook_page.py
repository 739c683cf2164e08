"""Tests of `e2d.api.page.runbook_page`."""

import re

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.runbook import read_pages
from tests.api.page.shown import Shown
from tests.options import slow


class RunbookPageTests(SynchronousTestCase):
    """A page of the runbook in a browser."""

    def test_literal_blocks(self):
        """Both ways to write one give a line that can be copied."""
        ping, mark = Shown(runbook="E2D-W72"), Shown(runbook="E2D-W77")
        self.assertEqual(ping["pre"], "ping -M do -s 1472 ADDRESS")
        self.assertIn("for IPv6: ping", ping["runbook"])
        self.assertEqual(mark["pre"], '{"file": "s3://new-bucket/etcd/"}')
        self.assertIn('/etcd/"}</code><button', mark.source)

    def test_buttons(self):
        """A command has one, and the name of a key has none."""
        source = Shown(runbook="E2D-W58").source
        self.assertIn("<code>e2d snapshot list</code><button", source)
        self.assertIn("<code>snapshot.file</code>.", source)

    @slow
    def test_every_page(self):
        """No markup is left, bold text is bold, and each link to a code is kept."""
        pages = read_pages()
        for code, source in pages.items():
            page = Shown(runbook=code)
            self.assertIn("What to do", page["h2"])
            self.assertNotRegex(
                page["p"] + page["li"], r"`|:doc:|\*\w|::( |$)|---", code
            )
            self.assertEqual(page.source.count("<b>"), source.count("**") // 2, code)
            back, *links = page.links()
            linked = {link.removeprefix("?runbook=") for link in links}
            named = re.findall(r":doc:`[^`]*(E2D-...)>?`", source)
            self.assertEqual(back, "?")
            self.assertTrue(set(named) <= linked <= set(pages), code)
