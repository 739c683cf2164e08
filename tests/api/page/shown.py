"""Renders the page of a report, and reads it back."""

from datetime import timedelta
from html.parser import HTMLParser

from attrs import evolve

from twisted.internet.task import Clock

from e2d.api.page.serving import StatusPage
from e2d.model.summary import NodeSummary, NodeWarning
from e2d.status.report import OtherNode
from simulation.fake_daemon import FakeDaemon, serving_report

_BLOCKS = {
    "p",
    "dt",
    "dd",
    "li",
    "h2",
    "h3",
    "header",
    "summary",
    "text",
    "figcaption",
    "pre",
    "h1",
}

NOW = serving_report().at


def before(seconds):
    """The time so long before that of the reports."""
    return NOW - timedelta(seconds=seconds)


def _warning(line):
    code, _, message = line.partition(": ")
    text, _, remedy = message.partition(". What to do: ")
    return NodeWarning(code, text, remedy or None, is_plan=bool(remedy))


def _summary(warnings=(), **said):
    details = tuple(map(_warning, warnings))
    return NodeSummary(**{"ready": True, "details": details, **said})


def beside(report, **summaries):
    """The report, with other nodes that say this of themselves."""
    nodes = (
        OtherNode(name, said and _summary(**said)) for name, said in summaries.items()
    )
    return evolve(report, other_nodes=tuple(nodes))


class Shown(HTMLParser):
    """
    A page.

    :ivar elements: the name and the attributes of each.
    """

    def __init__(self, report=None, timeline=None, *, runbook=None):
        """Render the status page, or else the runbook's page for a code."""
        super().__init__()
        self.elements, self._open, self._texts = [], [], {}
        page = StatusPage(Clock(), FakeDaemon(report, stored=timeline))
        answer = page.runbook_answer(runbook) if runbook else page.answer()
        self.source = answer.body.decode()
        self.feed(self.source)

    def __getitem__(self, name):
        """The text in the element with this ID, or in those of this name."""
        return " ".join(self._texts.get(name, "").split())

    def links(self):
        """Where the links lead."""
        return [attributes["href"] for name, attributes in self.elements if name == "a"]

    def bars(self, kind):
        """Where the bars of a kind begin and end on the time line, in percent."""
        found = (a for _, a in self.elements if a.get("class") == kind and "x" in a)
        edges = ((float(a["x"][:-1]), float(a["width"][:-1])) for a in found)
        return [(round(left), round(left + width)) for left, width in edges]

    def handle_starttag(self, tag, attrs):
        """Note an element."""
        self.elements.append((tag, dict(attrs)))
        self._open.append({tag, dict(attrs).get("id")})

    def handle_endtag(self, tag):
        """Blocks end with a space."""
        if tag in _BLOCKS:
            self.handle_data(" ")
        self._open.pop()

    def handle_data(self, data):
        """Add text to all elements around it."""
        for name in set().union(*self._open):
            self._texts[name] = self._texts.get(name, "") + data
