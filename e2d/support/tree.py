"""The branches of the daemon's service tree."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from attrs import define, field

from twisted.application.service import IService, MultiService, Service
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger
from zope.interface import implementer

from e2d.config.configuration import Configuration
from e2d.interfaces import Command, IFeature
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning

type Children = Mapping[str, IService | None]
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

    async def remove(self, children: Children) -> None:
        """Stop and remove children, the last one first."""
        for child in reversed(list(filter(None, children.values()))):
            await maybeDeferred(child.disownServiceParent)

    def startService(self) -> None:
        """Start the children. If one raises, stop those that have started."""
        started: list[IService] = []
        try:
            for child in self:
                child.startService()
                started.append(child)
        except BaseException:
            # Without waiting, since the reactor may never run.
            for leaf in reversed(list(leaves(started))):
                leaf.stopService()
            raise
        Service.startService(self)

    def stopService(self) -> Deferred[None]:
        """Stop the children. If one fails, that is logged, and the next is stopped."""
        if not self.running:
            return succeed(None)
        Service.stopService(self)
        return Deferred.fromCoroutine(self._stop_each())

    async def _stop_each(self) -> None:
        for child in reversed(list(self)):
            with self._log.failuresHandled(
                "The service {name} did not stop cleanly", name=child.name
            ):
                await maybeDeferred(child.stopService)


def leaves(services: Iterable[IService]) -> Iterator[IService]:
    """Yield the services at the ends of these branches, in their starting order."""
    for service in services:
        yield from (
            leaves(service) if isinstance(service, OrderedServices) else [service]
        )


@implementer(IFeature)
class Feature(OrderedServices):
    """
    A branch of the tree that takes part in the status and in reloads.

    By default, each method passes the call on to the children that are features.
    Give a subclass its ``children`` by keyword, as attrs 25.3 requires.
    """

    def report(self, report: Report) -> Report:
        """Add this feature's fields to the status report."""
        for feature in self._features():
            report = feature.report(report)
        return report

    def warnings(self) -> Iterable[StatusWarning]:
        """This feature's warnings for the status report."""
        for feature in self._features():
            yield from feature.warnings()

    def commands(self) -> Mapping[str, Command]:
        """Return no commands: `e2d.tap.control` has those of e2d's own features."""
        return {}

    def reload(self, configuration: Configuration, /) -> None:
        """Use a configuration that was read again, whether or not it has changed."""
        for feature in self._features():
            feature.reload(configuration)

    def reconfigure_etcd(self, configuration: Configuration) -> None:
        """Use changed settings from etcd's next start on, and a new login at once."""
        for feature in self._features():
            feature.reconfigure_etcd(configuration)

    def reconnect(self) -> None:
        """Read the credentials for outside services again."""
        for feature in self._features():
            feature.reconnect()

    def _features(self) -> list[Feature]:
        return [child for child in self if isinstance(child, Feature)]
