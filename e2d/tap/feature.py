"""The base of the daemon's features."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from attrs import frozen

from twisted.application.service import IService
from zope.interface import implementer

from e2d.interfaces import Command, IFeature
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning


@implementer(IFeature)
@frozen
class Feature:
    """
    A feature that only has services. Subclasses add what else they have.

    They import their commands in `commands`: the API is loaded after etcd's start.
    """

    services: Sequence[IService]

    def report(self, report: Report) -> Report:
        """See `IFeature.report`."""
        return report

    def warnings(self) -> Iterable[StatusWarning]:
        """See `IFeature.warnings`."""
        return ()

    def commands(self) -> Mapping[str, Command]:
        """See `IFeature.commands`."""
        return {}
