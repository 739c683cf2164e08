"""Makes the part that rotates the CA, and lets the keys of gossip follow it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from e2d.config.configuration import Configuration
from e2d.convergence.service import ConvergenceService
from e2d.etcd.certs.ca_directory import CADirectory
from e2d.etcd.certs.rotator import CARotator
from e2d.interfaces import IDaemonReactor
from e2d.tap.etcd import EtcdParts, wall_clock

if TYPE_CHECKING:
    from e2d.tap.ring import RingParts

__all__ = ["make_rotator"]


def make_rotator(
    reactor: IDaemonReactor,
    configuration: Configuration,
    etcd: EtcdParts,
    ring: RingParts | None,
    loop: Callable[[], ConvergenceService],
) -> CARotator:
    """Make it for a node with TLS; ``ring`` is None where that does not gossip."""
    keys = None if ring is None else ring.derived_keys
    return CARotator(
        clock=reactor,
        files=CADirectory(configuration),
        run_in_pool=etcd.on_disk,
        utc_now=wall_clock,
        situation=lambda: loop().last_situation(),
        wake=lambda: loop().wake(),
        child=etcd.server.state,
        started_with=etcd.server.trusted_cas,
        accept_keys=_nothing if keys is None else keys.accept,
        use_key=_nothing if keys is None else keys.use,
    )


async def _nothing(*_ignored: object) -> None:
    """No key of gossip derives from the CA."""
