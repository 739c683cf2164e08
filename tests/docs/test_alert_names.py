"""An alert with a misspelt name would never fire, and Prometheus would not say so."""

from __future__ import annotations

import re

from twisted.trial.unittest import SynchronousTestCase

from tests.api.all_metrics import all_metrics
from tests.docs.pages import DOCS

RULES = (DOCS / "alerts.yml").read_text()
DASHBOARD = (DOCS / "dashboard.json").read_text()


class AlertNamesTests(SynchronousTestCase):
    """What ``docs/alerts.yml`` and ``docs/dashboard.json`` name exists."""

    def test_metrics(self) -> None:
        """The daemon has each metric, with the label that is selected."""
        known = {
            (sample.name, label)
            for metric in all_metrics()
            for sample in metric.samples
            for label in ("", *sample.labels)
        }
        named = set(re.findall(r"(e2d_\w+)(?:\{(\w+))?", RULES))
        named |= set(re.findall(r'(e2d_\w+)\{job=\\"\$job\\",?(\w*)', DASHBOARD))
        self.assertEqual(named - known, set())

    def test_one_cluster(self) -> None:
        """The dashboard selects each metric by the job, or it would mix clusters."""
        unselected = r'\b(?:e2d_\w+|ALERTS)\b(?!\{job=\\"\$job)'
        self.assertEqual(re.findall(unselected, DASHBOARD), [])

    def test_pages(self) -> None:
        """The manual has each page, and one for each code."""
        pages = re.findall(r"manual: ([\w/-]+)\n", RULES)
        pages += [
            f"runbook/{code}" for code in re.findall(r"E2D-\w\d+", RULES + DASHBOARD)
        ]
        self.assertEqual([n for n in pages if not (DOCS / f"{n}.rst").exists()], [])
