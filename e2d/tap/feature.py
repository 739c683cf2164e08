"""
The base class for the daemon's features (groups of services), and a wrapper that starts
a feature after etcd.
"""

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
    The base class for a feature of the daemon: a group of services.

    Subclasses add status fields, warnings and API commands. They import the latter
    inside `commands`, since the API is loaded after etcd's start.
    """

    services: Sequence[IService]

    def report(self, report: Report) -> Report:
        """Add this feature's fields to the status report; by default, none."""
        return report

    def warnings(self) -> Iterable[StatusWarning]:
        """This feature's warnings for the status report; by default, none."""
        return ()

    def commands(self) -> Mapping[str, Command]:
        """This feature's API commands, by path; by default, none."""
        return {}


@implementer(IFeature)
class LateFeature:
    """
    A feature of the daemon that is created late, so that it does not delay etcd's
    start.

    Until then it adds nothing to the status.

    :param make: imports its modules and makes it, at the time of a `DelayedStart`.
    """

    def __init__(
        self, clock: IReactorTime, server: IEtcdServer, make: Callable[[], Feature]
    ) -> None:
        def make_service() -> IService:
            self._feature = make()
            return OrderedServices(self._feature.services)

        self._feature = Feature(())
        self.services = [
            DelayedStart(clock=clock, server=server, make_service=make_service)
        ]

    def start_now(self) -> None:
        """
        Create and start a delayed feature of the daemon now, without waiting for etcd's
        start.
        """
        self.services[0].start_now()

    def report(self, report: Report) -> Report:
        """Let the wrapped feature add its fields to the report, once it is created."""
        return self._feature.report(report)

    def warnings(self) -> Iterable[StatusWarning]:
        """The wrapped feature's warnings; none until it is created."""
        return self._feature.warnings()

    def commands(self) -> Mapping[str, Command]:
        """Return no commands: the API may collect them before the feature exists."""
        return {}
