"""
Which CAs a node trusts, and how far it is in a rotation of the CA.

A CA is known by the fingerprint of its public key, which a renewal keeps.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import IntEnum

from attrs import frozen

TrustedCAs = Mapping[str, int]
"""
The fingerprints of the CAs in a file, in order, each with its expiry as Unix time.
"""

MAX_PROBLEM_LENGTH = 500

PEER_NAME = "etcd-peer"
"""The common name in the peer certificates that e2d and Go e2d issue."""


class Stage(IntEnum):
    """The stages of a CA rotation. Nodes in neighbouring stages accept each other."""

    OLD = 0
    TRUST = 1
    """Both CAs are trusted, and the node's certificates are issued by the old CA."""
    ISSUE = 2
    """Both CAs are trusted, and the node's certificates are issued by the new CA."""
    DROP = 3

    @property
    def word(self) -> str:
        """The name of this stage of a CA rotation, in commands and in the status."""
        return self.name.lower()

    @property
    def trusts_both(self) -> bool:
        """
        Whether both the old and the new CA are trusted at this stage of a CA rotation.
        """
        return self in {Stage.TRUST, Stage.ISSUE}


def read_ca_id(value: object) -> str:
    """
    Validate and return a CA's fingerprint: 16 hex digits.

    :raises ValueError: the value is not the fingerprint of a CA.
    """
    if isinstance(value, str) and re.fullmatch("[0-9a-f]{16}", value):
        return value
    raise ValueError(value)


@frozen(kw_only=True, order=True)
class RotationOrder:
    """
    An order to take a CA rotation to a given stage. Of several orders, the one that
    sorts last, by ``serial`` first, is in force.

    :param serial: milliseconds since 1970, and always higher than the previous order's.
    :param goal: the stage to reach; `Stage.OLD` aborts the rotation. Nodes that are
        already past this stage go back to it.
    """

    serial: int
    old: str
    new: str
    goal: Stage

    def values(self) -> list[object]:
        """Encode the CA rotation command as a list, for the disk and for gossip."""
        return [self.serial, self.old, self.new, int(self.goal)]

    @classmethod
    def from_values(cls, values: object) -> RotationOrder:
        """
        Decode a CA rotation command from the disk or from gossip.

        :raises ValueError: the values are invalid.
        """
        match values:
            case [int(serial), old, new, int(goal)] if (
                0 < serial < 1 << 62 and old != new
            ):
                return cls(
                    serial=serial,
                    old=read_ca_id(old),
                    new=read_ca_id(new),
                    goal=Stage(goal),
                )
        raise ValueError(values)


@frozen(kw_only=True)
class TrustReport:
    """
    What a node gossips about its CA, its peer certificate and its progress in a CA
    rotation.

    :param issuer: the CA of its peer certificate; None if that is not in its CA file.
    :param order: the rotation order on the node's disk.
    :param stage: the stage of the rotation that the node's files have reached; None if
        they match neither the old CA nor the new one.
    :param loaded: False while its etcd runs with other CAs than the CA file has.
    :param problem: why the node cannot carry out the rotation, and what to do.
    :param named: whether its peer certificate has the common name `PEER_NAME`, and a
        rotation keeps that name.
    :param all_named: whether the node knows that all members' certificates have that
        name.
    :param uses_other_name: whether the certificate that is in use now lacks that name.
    """

    issuer: str | None = None
    order: RotationOrder | None = None
    stage: Stage | None = None
    loaded: bool = True
    problem: str | None = None
    named: bool = False
    all_named: bool = False
    uses_other_name: bool = False

    def values(self) -> list[object]:
        """Encode the report on the node's CA as a list, for gossip."""
        return [
            self.issuer,
            None if self.order is None else self.order.values(),
            None if self.stage is None else int(self.stage),
            self.loaded,
            _line(self.problem),
            self.named,
            self.all_named,
            self.uses_other_name,
        ]

    @classmethod
    def from_values(cls, values: object) -> TrustReport | None:
        """
        Decode a gossiped report on a node's CA.

        :return: None if it is invalid: a rotation then waits for the sender.
        """
        if not isinstance(values, list):
            return None
        try:
            issuer, order, stage, loaded, problem, *names = values
            named, all_named, uses_other_name, *_ = names
            return cls(
                issuer=None if issuer is None else read_ca_id(issuer),
                order=None if order is None else RotationOrder.from_values(order),
                stage=None if stage is None else Stage(stage),
                loaded=loaded is True,
                problem=_line(problem),
                named=named is True,
                all_named=all_named is True,
                uses_other_name=uses_other_name is True,
            )
        except ValueError:
            return None


def _line(text: object) -> str | None:
    if text is None:
        return None
    return "".join(
        char if char.isprintable() else "?" for char in str(text)[:MAX_PROBLEM_LENGTH]
    )


@frozen(kw_only=True)
class CAFile:
    """
    The contents of this node's CA file (``caCert``), now and when etcd started.

    :param trusted: the CAs in the file now.
    :param started_with: the CAs in the file when etcd started; None if that is not
        known.
    :param defect: why etcd would not work if it started now.
    :param examined: whether a defect was looked for. That is done only before a
        restart.
    :param requires_name: whether e2d has made the running etcd require the common name
        `PEER_NAME` in peer certificates.
    """

    report: TrustReport
    trusted: TrustedCAs
    started_with: TrustedCAs | None
    defect: str | None = None
    examined: bool = True
    requires_name: bool = False
