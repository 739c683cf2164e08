"""The manual lists all names that scripts can rely on, and no others."""

from __future__ import annotations

import re
from collections.abc import Iterator
from inspect import signature
from pathlib import Path
from typing import Any

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.api import control_commands
from e2d.api.documents import decisions_document, readiness_document, status_document
from e2d.api.resources import ReadHandlers
from e2d.loop.waiting import NodeChecks
from e2d.status.report import AgentReport, Decision
from simulation.fake_daemon import FakeDaemon
from tests.api.all_metrics import all_metrics, complete_report

CHAPTER = Path(__file__).parents[2] / "docs/reference/programming"
PAGES = ("api.rst", "metrics.rst", "control-socket.rst")
MANUAL = "".join((CHAPTER / page).read_text() for page in PAGES)
LITERALS = set(re.findall(r"``([^`]+)``", MANUAL))
WORDS = {word for literal in LITERALS for word in re.findall(r"\w+", literal)}
METRICS = set(re.findall(r"^``(e2d_\w+)`` +\S", MANUAL, re.MULTILINE))


def keys(document: Any) -> Iterator[str]:  # noqa: ANN401 - whatever JSON holds
    """Every key at any depth."""
    if isinstance(document, dict):
        for key, value in document.items():
            yield key
            yield from keys(value)
    elif isinstance(document, list):
        for value in document:
            yield from keys(value)


class DocumentedNamesTests(SynchronousTestCase):
    """The manual and the answers have the same names."""

    def test_json(self) -> None:
        """Every key of what is read is in the manual."""
        report = complete_report()
        decision = Decision(
            at=report.at, plan=report.plan, observation=("",), outcome="done"
        )
        documents = [
            status_document(evolve(report, agent=AgentReport())),
            readiness_document(report),
            decisions_document([decision]),
        ]
        self.assertEqual([], sorted(set(keys(documents)) - WORDS))

    def test_metrics(self) -> None:
        """The table has the metrics, by the names that Prometheus sees."""
        told = set()
        for metric in all_metrics():
            told |= {sample.name for sample in metric.samples}
        self.assertEqual(METRICS, told)

    def test_paths(self) -> None:
        """Every path is there with its method."""
        daemon = FakeDaemon()
        reads = set(ReadHandlers(daemon).by_path())
        checks = NodeChecks(**dict.fromkeys(signature(NodeChecks).parameters))
        arguments = {"checks": checks.by_condition()}
        acts = {
            f"POST {path}"
            for name, make in vars(control_commands).items()
            if name.endswith("_commands")
            for path in make(*map(arguments.get, signature(make).parameters))
        }
        self.assertEqual([], sorted((reads | acts) - LITERALS))
