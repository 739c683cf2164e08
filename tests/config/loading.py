"""What the tests of the configuration load with."""

from __future__ import annotations

from e2d.config import Configuration, ConfigurationError, HostFacts, load
from e2d.config.document import MapNode, parse
from e2d.config.problems import ProblemLog

HOST = HostFacts(host_ip="10.0.0.5")
HOSTLESS = HostFacts(host_ip=None)


def loaded(text: str, host: HostFacts = HOST) -> Configuration:
    """The configuration that a text comes to."""
    return load(text, source="test.yaml", host=host).configuration


def warned(text: str, host: HostFacts = HOST) -> list[str]:
    """The warnings of a text that loads."""
    return [str(one) for one in load(text, source="test.yaml", host=host).warnings]


def refused(text: str, host: HostFacts = HOST) -> list[str]:
    """The errors of a text that does not load."""
    try:
        load(text, source="test.yaml", host=host)
    except ConfigurationError as error:
        return [str(problem) for problem in error.problems]
    return []


def beta(text: str) -> str:
    """A text of the newest version."""
    return "apiVersion: e2d.crit.sh/v1beta1\n" + text


def parsed(text: str) -> tuple[MapNode, ProblemLog]:
    """The tree of a text, and what collects the findings about it."""
    findings = ProblemLog("test.yaml")
    root = parse(text, findings)
    assert root is not None
    return root, findings
