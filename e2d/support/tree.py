"""The branches of the daemon's service tree."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import define, field

from twisted.application.service import IService, MultiService, Service
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.logger import Logger
from zope.interface import implementer

from e2d.interfaces import Command, IFeature
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning

Children = Mapping[str, IService | None]
"""Services by name, in the order in which they start. None is one that is off."""


@define(eq=False, repr=False)
class OrderedServices(MultiService):
    """
    Starts its children in order, and stops them in reverse order, one at a time.

    ``MultiService`` does not wait for one child before it stops the next.
    """

    _log = Logger()
    _children: Children = field(factory=dict)

    def __attrs_post_init__(self) -> None:
        MultiService.__init__(self)
        self.add(self._children)

    def add(self, children: Children) -> None:
        """Name and append children. If this service is running, they start at once."""
        for name, child in children.items():
            if child is not None:
                child.setName(name)
                child.setServiceParent(self)

    def startService(self) -> None:
        """Start the children. If one raises, stop those that have started."""
        started: list[IService] = []
        try:
            for child in self:
                child.startService()
                started.append(child)
        except BaseException:
            for child in reversed(started):
                child.stopService()
            raise
        Service.startService(self)

    def stopService(self) -> Deferred[None]:
        """Stop the children. If one fails, that is logged, and the next is stopped."""
        Service.stopService(self)
        return Deferred.fromCoroutine(self._stop_each())

    async def _stop_each(self) -> None:
        for child in reversed(list(self)):
            with self._log.failuresHandled(
                "The service {name} did not stop cleanly", name=child.name
            ):
                await maybeDeferred(child.stopService)


@implementer(IFeature)
class Feature(OrderedServices):
    """A branch of the tree that may add status fields, warnings and API commands."""

    def report(self, report: Report) -> Report:
        """Add this feature's fields to the status report; by default, none."""
        return report

    def warnings(self) -> Iterable[StatusWarning]:
        """This feature's warnings for the status report; by default, none."""
        return ()

    def commands(self) -> Mapping[str, Command]:
        """This feature's API commands, by path; by default, none."""
        return {}
