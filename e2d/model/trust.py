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
"""The CAs of a file, in its order, each with its end in seconds since 1970."""

MAX_PROBLEM_LENGTH = 500

PEER_NAME = "etcd-peer"
"""The common name in the peer certificates that e2d and Go e2d issue."""


class Stage(IntEnum):
    """The stages of a rotation. Nodes in neighbouring ones accept each other."""

    OLD = 0
    TRUST = 1
    """Both CAs are trusted; the leaves are of the old one."""
    ISSUE = 2
    """Both CAs are trusted; the leaves are of the new one."""
    DROP = 3

    @property
    def word(self) -> str:
        """Its name in commands and in the status."""
        return self.name.lower()

    @property
    def trusts_both(self) -> bool:
        """Whether a rotation is under way in this stage."""
        return self in {Stage.TRUST, Stage.ISSUE}


def read_ca_id(value: object) -> str:
    """:raises ValueError: the value is not the fingerprint of a CA."""
    if isinstance(value, str) and re.fullmatch("[0-9a-f]{16}", value):
        return value
    raise ValueError(value)


@frozen(kw_only=True, order=True)
class RotationOrder:
    """
    An operator's command. The greatest one counts.

    :param serial: milliseconds since 1970, and above that of the order before.
    :param goal: `Stage.OLD` aborts. Nodes go back to a goal that they have passed.
    """

    serial: int
    old: str
    new: str
    goal: Stage

    def values(self) -> list[object]:
        """The order as it is stored and sent."""
        return [self.serial, self.old, self.new, int(self.goal)]

    @classmethod
    def from_values(cls, values: object) -> RotationOrder:
        """:raises ValueError: they are not an order."""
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
    What a node with TLS tells the others.

    :param issuer: the CA of its peer certificate; None if that is not in its CA file.
    :param order: the one that it has on disk.
    :param stage: of its files; None if they are of neither CA of the order.
    :param loaded: False while its etcd runs with other CAs than the file has.
    :param problem: why it cannot follow the order, and what to do.
    :param named: whether its peer certificate has `PEER_NAME`, and a rotation keeps
        it; None up to e2d 1.1.
    :param all_named: whether it knows that the certificates of all members have it.
    :param uses_other_name: whether the certificate that is in use now lacks it.
    """

    issuer: str | None = None
    order: RotationOrder | None = None
    stage: Stage | None = None
    loaded: bool = True
    problem: str | None = None
    named: bool | None = None
    all_named: bool = False
    uses_other_name: bool = False

    def values(self) -> list[object]:
        """The report as it is sent."""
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
        """None if they are not understood: such a node is waited for."""
        if not isinstance(values, list):
            return None
        try:
            issuer, order, stage, loaded, problem, *later = values
            named, all_named, uses_other_name, *_ = *later, None, None, None
            return cls(
                issuer=None if issuer is None else read_ca_id(issuer),
                order=None if order is None else RotationOrder.from_values(order),
                stage=None if stage is None else Stage(stage),
                loaded=loaded is True,
                problem=_line(problem),
                named=named if isinstance(named, bool) else None,
                all_named=all_named is True,
                uses_other_name=uses_other_name is True,
            )
        except ValueError:
            return None


def _line(text: object) -> str | None:
    if text is None:
        return None
    return "".join(
        each if each.isprintable() else "?" for each in str(text)[:MAX_PROBLEM_LENGTH]
    )


@frozen(kw_only=True)
class CAFile:
    """
    This node's ``caCert``.

    :param trusted: what it holds now.
    :param started_with: what it held when etcd started; None if that is not known.
    :param defect: why etcd would not work if it started now.
    :param examined: whether a defect was looked for, as it is only before a restart.
    :param requires_name: whether e2d has made the running etcd require `PEER_NAME`.
    :param once_named: the ids of the nodes that had that name when they last told.
    """

    report: TrustReport
    trusted: TrustedCAs
    started_with: TrustedCAs | None
    defect: str | None = None
    examined: bool = True
    requires_name: bool = False
    once_named: frozenset[str] = frozenset()
