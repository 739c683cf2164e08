"""Decides when a leaf certificate is renewed, and what the new one contains."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

from attrs import frozen
from cryptography import x509

from e2d.pki.certificate_checks import warning_time
from e2d.pki.certificates import names_host, names_of
from e2d.pki.chains import allows_use, alt_names_of, fault_of
from e2d.pki.issuing import (
    CLIENT_AUTH,
    SERVER_AUTH,
    Authority,
    LeafKind,
    LeafRequest,
    detected_in,
    looks_own,
)

USAGE_WORDS = {SERVER_AUTH: "server", CLIENT_AUTH: "client"}

_GATEWAY_SUBJECT = x509.Name(
    [x509.NameAttribute(x509.OID_ORGANIZATION_NAME, "etcd-server")]
)
"""
The subject of a server certificate that the JSON gateway uses. It names no etcd user.

A JSON request with neither a token nor an ``Accept`` header gets the rights of the
gateway's common name: see ``AuthInfoFromTLS`` in etcd's ``server/auth/store.go``.
"""

MAX_DETECTED = 100
"""
The number of the host's addresses in a certificate beyond which only configured ones
are added.

A host may have hundreds of addresses that come and go, and each connection carries the
certificate.
"""

_MAX_LEAD_FACTOR = 1.5
"""
The longest time from a certificate's renewal to its expiry, as a multiple of the time
for which e2d warns before an expiry.
"""

_MIN_LEAD_FACTOR = 1.2
"""
The shortest time from a certificate's renewal to its expiry, as a multiple of the time
for which e2d warns before an expiry.
"""


@frozen(kw_only=True)
class LeafNeeds:
    """
    The requirements for one of a node's TLS certificates.

    :param subject: None to keep the old certificate's subject, or else to use the
        default.
    :param more_usages: extended key usages besides those that ``kind`` implies.
    :param names: the subject alternative names that the configuration asks for.
    :param optional_names: further names of the host, and those it listens on. A
        certificate that another tool issued is not replaced just because it lacks them.
    :param addresses: the addresses that the host has now, which are optional too; None
        if they are not known.
    :param lasting_names: those of ``names`` that later certificates keep, even if the
        host has them now and loses them.
    :param for_gateway: whether the JSON gateway is the only client on this node that
        uses the certificate.
    """

    kind: LeafKind
    subject: x509.Name | None = None
    more_usages: tuple[x509.ObjectIdentifier, ...] = ()
    names: tuple[x509.GeneralName, ...] = ()
    optional_names: tuple[x509.GeneralName, ...] = ()
    addresses: tuple[x509.GeneralName, ...] | None = None
    lasting_names: tuple[x509.GeneralName, ...] = ()
    for_gateway: bool = False
    lifetime: timedelta
    renew_before: timedelta

    @property
    def usages(self) -> tuple[x509.ObjectIdentifier, ...]:
        """All extended key usages that the certificate needs."""
        return (*self.kind.usages, *self.more_usages)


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
    The time at which to renew a certificate. It precedes the expiry warning, so a
    warning means that the renewal failed.

    The jitter comes from the serial number, so it stays the same over restarts.
    """
    spread = _MAX_LEAD_FACTOR - _MIN_LEAD_FACTOR
    jitter = spread * (certificate.serial_number % 997) / 997
    lead = warning_time(certificate, renew_before) * (_MIN_LEAD_FACTOR + jitter)
    return certificate.not_valid_after_utc - lead


def renewal_due(
    old: x509.Certificate, needs: LeafNeeds, authority: Authority, now: datetime
) -> Renewal | None:
    """
    The reason why a certificate that ``authority`` has signed must be reissued now;
    None if it need not be.

    Only a fault that the new one would not have is a reason.
    """
    reason = _date_fault(old, needs, authority, now) or _fault(old, needs, authority)
    if reason is not None:
        return Renewal(reason)
    for name in _missing_names(old, needs, authority):
        if name in needs.names or looks_own(old):
            return Renewal(
                f"the old certificate does not name {name.value}",
                urgent=name in needs.names,
            )
    return None


def _date_fault(
    old: x509.Certificate, needs: LeafNeeds, authority: Authority, now: datetime
) -> str | None:
    if now < old.not_valid_before_utc:
        return "the old certificate is not valid yet"
    end = old.not_valid_after_utc
    can_last_longer = end < authority.certificate.not_valid_after_utc
    if can_last_longer and now >= renews_at(old, needs.renew_before):
        return (
            "the old certificate has expired"
            if now > end
            else "the old certificate expires soon"
        )
    return None


def _fault(old: x509.Certificate, needs: LeafNeeds, authority: Authority) -> str | None:
    for usage in needs.usages:
        if not allows_use(old, usage):
            return f"the old certificate may not be used as {USAGE_WORDS[usage]}"
    for name in alt_names_of(old):
        if not authority.may_certify(name):
            return "the old certificate has a name that its CA may not certify"
    if looks_own(old) and _drops_user(old, needs):
        return "the old certificate names a user whose rights JSON clients would get"
    fault = fault_of(old)
    return fault and f"the old certificate {fault}"


def _drops_user(old: x509.Certificate | None, needs: LeafNeeds) -> bool:
    """
    Whether the new certificate gets `_GATEWAY_SUBJECT`. A name of the operator's choice
    stays if clients may already log in with it.
    """
    return needs.for_gateway and (
        old is None
        or old.subject == needs.kind.subject
        or not allows_use(old, CLIENT_AUTH)
    )


def request_for(
    needs: LeafNeeds, old: x509.Certificate | None, authority: Authority
) -> LeafRequest:
    """
    Describe a certificate to issue: with the usages and names of ``old``, if there is
    one, and of ``needs``. Names that the CA may not certify are left out.

    Clients may rely on a name that only the old certificate knows. So a name is
    dropped only if it was detected as an address of the host, the host has lost it, and
    the configuration does not have it.
    """
    subject = needs.kind.subject if old is None else old.subject
    if _drops_user(old, needs):
        subject = _GATEWAY_SUBJECT
    usages = (*needs.usages, *(usages_of(old) if old else ()))
    kept = filter(authority.may_certify, _kept_names(old, needs))
    added = tuple(_missing_names(old, needs, authority))
    names = (*kept, *added)
    detected = set(added).intersection(needs.addresses or ())
    detected.update(detected_in(old) if old else ())
    detected.difference_update(needs.lasting_names)
    return LeafRequest(
        subject=needs.subject or subject,
        usages=tuple(dict.fromkeys(usages)),
        names=tuple(name for name in names if name not in detected),
        detected=tuple(name for name in names if name in detected),
        lifetime=needs.lifetime,
    )


def usages_of(certificate: x509.Certificate) -> tuple[x509.ObjectIdentifier, ...]:
    """The extended key usages of a certificate; server and client if it lists none."""
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.ExtendedKeyUsage):
            return tuple(extension.value)
    return (SERVER_AUTH, CLIENT_AUTH)


def _kept_names(
    old: x509.Certificate | None, needs: LeafNeeds
) -> list[x509.GeneralName]:
    """The old certificate's names, without the detected addresses that are lost."""
    if old is None:
        return []
    lost = set(() if needs.addresses is None else detected_in(old))
    lost.difference_update(needs.names, needs.optional_names, needs.addresses or ())
    return [name for name in alt_names_of(old) if name not in lost]


def _missing_names(
    old: x509.Certificate | None, needs: LeafNeeds, authority: Authority
) -> Iterator[x509.GeneralName]:
    named = () if old is None else names_of(old)
    addresses = needs.addresses or ()
    room = MAX_DETECTED - len(set(addresses).intersection(_kept_names(old, needs)))
    optional = filter(authority.root_accepts, (*needs.optional_names, *addresses))
    for name in filter(authority.may_certify, (*needs.names, *optional)):
        has_room = room > 0 or name in needs.names or name in needs.optional_names
        if has_room and not names_host(named, str(name.value)):
            named = (*named, str(name.value))
            room -= name in addresses
            yield name
