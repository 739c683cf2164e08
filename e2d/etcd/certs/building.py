"""Builds the service that rotates the CA, and the gossip keys derived from it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from attrs import define, evolve

from e2d.config.configuration import Configuration
from e2d.etcd.building import Etcd
from e2d.etcd.certs.ca_directory import CADirectory
from e2d.etcd.certs.rotator import CARotator
from e2d.etcd.process.command_line import PeerAccess
from e2d.interfaces import IDaemonReactor, ILoop
from e2d.model.trust import CAFile
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning
from e2d.support.machine.clock import wall_clock
from e2d.support.tree import Feature


class DerivedKeys(Protocol):
    """The gossip keys that are derived from the CA's key."""

    async def accept(self, ca_keys: Sequence[bytes]) -> None:
        """Also accept the keys that are derived from these."""

    async def use(self) -> None:
        """Encrypt with the key that is derived from the current ``caKey``."""


@define(eq=False, repr=False, kw_only=True)
class Rotation(Feature):
    """The feature that rotates the cluster's certificate authority."""

    rotator: CARotator
    _etcd: Etcd

    def ca_file(self) -> CAFile | None:
        """
        The CA file as it was last read, if it was. The result also says whether all
        members' certificates have the common name for peers, and whether etcd requires
        that name.
        """
        file = self.rotator.ca_file()
        port = self._etcd.peer_port
        if file is None or port is None:
            return file
        return evolve(
            file,
            report=evolve(file.report, all_named=bool(port.all_named)),
            requires_name=self._etcd.launcher.peer_access is PeerAccess.RESTRICTED,
        )

    def report(self, report: Report) -> Report:
        """Add the state of the last CA rotation to the status report."""
        return evolve(report, ca_rotation=self.rotator.report())

    def warnings(self) -> Iterator[StatusWarning]:
        """The warnings about a rotation of the CA; see `CARotator.warnings`."""
        return self.rotator.warnings()


def make_rotation(
    reactor: IDaemonReactor,
    configuration: Configuration,
    etcd: Etcd,
    keys: DerivedKeys | None,
    loop: ILoop,
) -> Rotation:
    """
    Create the feature that rotates the CA, for a node that uses TLS.

    :param keys: None unless the gossip key is derived from ``caKey``.
    """
    rotator = CARotator(
        clock=reactor,
        files=CADirectory(configuration),
        run_in_pool=etcd.on_disk,
        utc_now=wall_clock,
        loop=loop,
        child=etcd.server.state,
        started_with=etcd.server.trusted_cas,
        accept_keys=_nothing if keys is None else keys.accept,
        use_key=_nothing if keys is None else keys.use,
    )
    return Rotation(children={"rotator": rotator}, rotator=rotator, etcd=etcd)


async def _nothing(*_ignored: object) -> None:
    """
    Do nothing: the callback for a CA rotation if no gossip key derives from the CA.
    """
