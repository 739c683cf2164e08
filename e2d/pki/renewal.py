"""Decides when a leaf certificate is issued anew, and what the new one says."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

from attrs import frozen
from cryptography import x509

from e2d.pki.certificate_checks import warning_time
from e2d.pki.certificates import names_host, names_of
from e2d.pki.issuing import CLIENT_AUTH, SERVER_AUTH, LeafKind, LeafRequest

__all__ = [
    "LeafNeeds",
    "Renewal",
    "renewal_due",
    "renews_at",
    "request_for",
    "usages_of",
]

MAX_NAMES = 100
"""
No detected name is added beyond these: a host may have hundreds of addresses that come
and go, and each connection carries the certificate.
"""

_EARLIEST, _LATEST = 1.5, 1.2
"""A renewal comes so many times as long before the end as the warning does."""


@frozen(kw_only=True)
class LeafNeeds:
    """
    What a node needs of one of its certificates.

    :param subject: None for that of the old certificate, or else the usual one.
    :param more_usages: besides those of its kind.
    :param names: those that the node is reached by.
    :param detected: further names and addresses that its host has now.
    """

    kind: LeafKind
    subject: x509.Name | None = None
    more_usages: tuple[x509.ObjectIdentifier, ...] = ()
    names: tuple[x509.GeneralName, ...] = ()
    detected: tuple[x509.GeneralName, ...] = ()
    lifetime: timedelta
    renew_before: timedelta


@frozen
class Renewal:
    """
    Why a certificate is issued.

    :param urgent: whether anybody has to act if that fails.
    """

    reason: str
    urgent: bool = True


def renews_at(certificate: x509.Certificate, renew_before: timedelta) -> datetime:
    """
    When a certificate is renewed: before the warning, which so means that it failed.

    The jitter comes from the serial number, so it stays the same over restarts.
    """
    jitter = (_EARLIEST - _LATEST) * (certificate.serial_number % 997) / 997
    lead = warning_time(certificate, renew_before) * (_LATEST + jitter)
    return certificate.not_valid_after_utc - lead


def renewal_due(
    old: x509.Certificate, needs: LeafNeeds, ca: x509.Certificate, now: datetime
) -> Renewal | None:
    """Why a certificate of this CA has to be issued anew now, if it has to."""
    can_last_longer = old.not_valid_after_utc < ca.not_valid_after_utc
    if can_last_longer and now >= renews_at(old, needs.renew_before):
        return Renewal(
            "it has expired" if now > old.not_valid_after_utc else "it ends soon"
        )
    for name in _lacking(old, needs):
        return Renewal(f"it did not name {name.value}", urgent=name in needs.names)
    return None


def request_for(needs: LeafNeeds, old: x509.Certificate | None) -> LeafRequest:
    """
    What a new certificate says: all that the old one did, and what that lacks.

    Clients may rely on a name that only the old certificate knows.
    """
    subject = needs.kind.subject if old is None else old.subject
    usages = (*needs.kind.usages, *needs.more_usages, *(usages_of(old) if old else ()))
    return LeafRequest(
        subject=needs.subject or subject,
        usages=tuple(dict.fromkeys(usages)),
        names=(*_alt_names(old), *_lacking(old, needs)),
        lifetime=needs.lifetime,
    )


def usages_of(certificate: x509.Certificate) -> tuple[x509.ObjectIdentifier, ...]:
    """The extended key usages of a certificate; without any it is good for both."""
    for each in certificate.extensions:
        if isinstance(each.value, x509.ExtendedKeyUsage):
            return tuple(each.value)
    return (SERVER_AUTH, CLIENT_AUTH)


def _alt_names(old: x509.Certificate | None) -> Iterator[x509.GeneralName]:
    for each in () if old is None else old.extensions:
        if isinstance(each.value, x509.SubjectAlternativeName):
            yield from each.value


def _lacking(
    old: x509.Certificate | None, needs: LeafNeeds
) -> Iterator[x509.GeneralName]:
    named = () if old is None else names_of(old)
    for name in (*needs.names, *needs.detected):
        has_room = name in needs.names or len(named) < MAX_NAMES
        if has_room and not names_host(named, str(name.value)):
            named = (*named, str(name.value))
            yield name
