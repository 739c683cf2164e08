"""A provider that knows the instances of simulated hosts."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from random import Random
from typing import Protocol

from attrs import define, evolve, field, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from e2d.discovery.last_answer import LastAnswerFile
from e2d.discovery.service import DiscoveryService
from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Address, Instance, InstanceState

__all__ = ["Cloud"]


class _Host(Protocol):
    address: int


@define(eq=False)
class Cloud:
    """
    Like a real one, it names an instance that is gone only if it is asked for it.

    :ivar instances: by id.
    :ivar ids: the instance that each host is now.
    :ivar cut_off: the hosts that get no answer.
    :ivar seconds: how long an answer travels.
    :ivar scope: the account and region of its answers.
    """

    instances: dict[str, Instance] = field(factory=dict)
    ids: dict[_Host, str] = field(factory=dict)
    cut_off: set[_Host] = field(factory=set)
    seconds: float = 0.0
    scope: str | None = "1/north"
    _launched: int = 0

    def launch(self, host: _Host) -> None:
        """Make a host a new instance, with the disk and address that it has."""
        self._launched += 1
        name = self.ids[host] = f"i-{self._launched}"
        self.instances[name] = Instance(Address(f"10.0.0.{host.address}", 7980), name)

    def say(self, host: _Host, state: InstanceState) -> None:
        """Give the instance of a host a state, true or not."""
        name = self.ids[host]
        self.instances[name] = evolve(
            self.instances[name], state=state, is_ending=False
        )

    def shut_down(self, host: _Host) -> None:
        """Say that the instance of a host is being terminated."""
        name = self.ids[host]
        self.instances[name] = evolve(
            self.instances[name], state=InstanceState.GOING, is_ending=True
        )

    def forget(self) -> None:
        """Forget the instances that are gone, as EC2 does after an hour."""
        for name, instance in list(self.instances.items()):
            if instance.state is InstanceState.GONE:
                del self.instances[name]

    def discovery(
        self,
        host: _Host,
        clock: IReactorTime,
        random: Random,
        on_change: Callable[[], None],
        log: Logger,
    ) -> DiscoveryService:
        """The real service, for a daemon."""
        if host not in self.ids:
            self.launch(host)
        lookups = DiscoveryService(
            clock=clock,
            run_in_pool=_at_once,
            make_source=lambda: _Provider(self, host, clock),
            last_answer=_NoFile(""),
            interval=30.0,
            random=random,
            log=log,
        )
        lookups.subscribe(on_change)
        return lookups


@implementer(IDiscovery)
@frozen
class _Provider:
    _cloud: Cloud
    _host: _Host
    _clock: IReactorTime
    label: str = "the cloud"

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:
        if self._host in self._cloud.cut_off:
            raise DiscoveryFailed("no route")
        answer = [
            evolve(
                each,
                is_self=name == self._cloud.ids[self._host],
                scope=self._cloud.scope,
            )
            for name, each in self._cloud.instances.items()
            if each.state is not InstanceState.GONE or name in watched
        ]
        if self._cloud.seconds:
            await deferLater(self._clock, self._cloud.seconds)
        return answer


class _NoFile(LastAnswerFile):
    def read(self, label: str) -> None:
        """Nothing was kept."""

    def write(self, label: str, instances: Sequence[Instance]) -> None:
        """Keep nothing."""


async def _at_once[T](function: Callable[[], T]) -> T:
    return function()
