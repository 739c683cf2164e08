"""The base of the daemon's features, and the features that start after etcd."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from attrs import frozen

from twisted.application.service import IService
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from e2d.interfaces import Command, IEtcdServer, IFeature
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning
from e2d.support.services import DelayedStart, OrderedServices


@implementer(IFeature)
@frozen(eq=False, repr=False)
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


@implementer(IFeature)
class LateFeature:
    """
    A feature that etcd's start does not need. It adds nothing until it is made.

    :param make: imports its modules and makes it, at the time of a `DelayedStart`.
    """

    def __init__(
        self, clock: IReactorTime, server: IEtcdServer, make: Callable[[], Feature]
    ) -> None:
        def make_service() -> IService:
            self._made = make()
            return OrderedServices(self._made.services)

        self._made = Feature(())
        self.services = [
            DelayedStart(clock=clock, server=server, make_service=make_service)
        ]

    def start_now(self) -> None:
        """See `DelayedStart.start_now`."""
        self.services[0].start_now()

    def report(self, report: Report) -> Report:
        """See `IFeature.report`."""
        return self._made.report(report)

    def warnings(self) -> Iterable[StatusWarning]:
        """See `IFeature.warnings`."""
        return self._made.warnings()

    def commands(self) -> Mapping[str, Command]:
        """None: the API may ask before the feature is made."""
        return {}
