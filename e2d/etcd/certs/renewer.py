"""Keeps the leaf certificates of a node with ``caKey`` valid."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime

from attrs import define, field

from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.config.configuration import Configuration
from e2d.etcd.certs.leaves import NEW_CA, Leaf, leaves_of
from e2d.etcd.certs.pem_files import (
    CertificateError,
    load_authority,
    locked,
    read_certificates,
)
from e2d.model.limits import Usage
from e2d.pki.chains import ca_id
from e2d.pki.issuing import Authority
from e2d.pki.renewal import MAX_DETECTED
from e2d.support.files import RunInPool
from e2d.support.services import PeriodicService

MAX_INTERVAL_SECONDS = 60.0

_RETRY_SECONDS = 5.0
"""During a boot, a wrong clock or a missing mount does not last."""

_RESTART = Problem(
    "caKey belongs to another CA now",
    "once all nodes and clients trust that CA, restart each e2d in turn",
)


@define(eq=False, repr=False, kw_only=True)
class CertificateRenewer(PeriodicService):
    """
    Issues this node's certificates when they are missing, expire soon or do not fit
    their purpose.

    :param addresses: lists the addresses of the host's interfaces; blocks.
    :ivar warnings: why certificates can't be issued, a line each.
    :ivar usage: how many addresses the host has, of those that a certificate takes.
    """

    _configuration: Configuration
    _run_in_pool: RunInPool
    _utc_now: Callable[[], datetime]
    _addresses: Callable[[], Sequence[str]]
    _log: Logger = field(factory=Logger)
    warnings: tuple[Problem, ...] = field(default=(), init=False)
    usage: tuple[Usage, ...] = field(default=(), init=False)
    _first_ca: str | None = field(default=None, init=False)

    async def _turn(self) -> float:
        """
        Renew the certificates that are due; return the seconds until the next check.

        That is a minute, or less for short-lived certificates and after a failure.
        """
        await self._run_in_pool(self.renew)
        certs = self._configuration.certs
        most = _RETRY_SECONDS if self.warnings else MAX_INTERVAL_SECONDS
        return min(most, certs.lifetime / 30, certs.renew_before / 10)

    def renew(self) -> None:
        """Issue the certificates that are due now. Blocks."""
        try:
            problems = self._renew_all()
        except CertificateError as error:
            what = "e2d cannot issue or renew this node's certificates: "
            problems = [Problem.of(error).after(what)]
        for problem in dict.fromkeys(problems):
            if problem not in self.warnings:
                self._log.warn("{problem}", problem=str(problem))
        self.warnings = tuple(dict.fromkeys(problems))

    def _renew_all(self) -> list[Problem]:
        ca_cert = self._configuration.ca_cert
        ca_key = self._configuration.ca_key
        assert ca_cert is not None
        assert ca_key is not None
        with locked(ca_cert):
            authority = load_authority(ca_cert, ca_key, self._utc_now())
            self._first_ca = self._first_ca or ca_id(authority.certificate)
            leaves = leaves_of(self._configuration, self._addresses())
            count = max(len(leaf.needs.addresses or ()) for leaf in leaves)
            self.usage = (Usage("certificate_addresses", count, MAX_DETECTED),)
            return list(filter(None, (self._renew(leaf, authority) for leaf in leaves)))

    def _renew(self, leaf: Leaf, authority: Authority) -> Problem | None:
        now = self._utc_now()
        renewal = leaf.due(authority, now)
        if renewal is None:
            return None
        if renewal is NEW_CA and ca_id(authority.certificate) != self._first_ca:
            # A Secret changes on all nodes at once, so a wrong one would stop them all.
            return _RESTART
        try:
            copies = leaf.issue(authority, now)
            issued = read_certificates(leaf.files.cert)[0]
        except CertificateError as error:
            if not renewal.urgent:
                return None
            return Problem.of(error).after(
                f"a new certificate is needed ({renewal.reason}), but could not be"
                " issued: "
            )
        self._log.info(
            "Issued a new {path}, valid until {end}, because {reason}{kept}",
            path=leaf.files.cert,
            end=f"{issued.not_valid_after_utc:%Y-%m-%d %H:%M:%S} UTC",
            reason=renewal.reason,
            kept="".join(f"; the old file is kept as {path}" for path in copies),
        )
        return None
