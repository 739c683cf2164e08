"""What tests of the status page share."""

import os

from twisted.trial.unittest import SkipTest

from tests.harness.monitoring.browser import NARROW, WIDE, Browser, browser_missing
from tests.harness.nodes.clusters import FORMING, ClusterTestCase
from tests.harness.watching import until
from tests.options import LONG


class BrowserCase(ClusterTestCase):
    """A browser, which is never told to reload."""

    def start_browser(self):
        """Start it. Without Chromium, the test is skipped."""
        if reason := browser_missing():
            raise SkipTest(reason)
        self.browser = Browser()
        self.addCleanup(self.browser.close)
        self.browser.start()

    def look_at(self, node):
        """Open a node's page."""
        until("the API listens", node.view)
        self.browser.open(f"http://127.0.0.1:{node.api}/")

    def sees(self, selector, *words, seconds=FORMING):
        """Wait until an element has all these words."""
        try:
            until(
                f"{selector} has {words}",
                lambda: all(each in self.browser.text(selector) for each in words),
                seconds,
                0.5,
            )
        except AssertionError as error:
            self.fail(f"{error}; the page has: {self.browser.text('body')}")

    def examine(self, name):
        """Nothing is wrong with the page as it is now, on any screen."""
        browser, pictures = self.browser, os.environ.get("E2D_PICTURES")
        looks = [(NARROW, "dark"), (WIDE, "light")]
        if LONG:
            looks = [(NARROW, "light"), (WIDE, "dark"), *looks]
        for size, scheme in looks:
            browser.show_as(size, scheme)
            if pictures:
                browser.photograph(f"{pictures}/{name}-{size[0]}-{scheme}.png")
            self.assertEqual(browser.violations(), [])
            width = browser.run("return document.documentElement.scrollWidth")
            self.assertLessEqual(width, size[0])
        self.assertEqual([e for e in browser.console() if "net::ERR_" not in e], [])
