"""
Reports TLS faults that keep members or clients from connecting.

Note [Neither hears the other]

etcd's list has a URL for each member, whose scheme says whether it uses TLS. A member
that was started with the other scheme cannot be reached, whatever the list says.
Members with TLS ask for a certificate, and those without TLS have neither a certificate
nor a CA to check one. So the other scheme is not a new address to write to the list:
that would only hide the fault. With ``certs.migration`` it is one, since members of
both schemes have certificates then (`e2d.cluster.trust.tls_migration`).
"""

from __future__ import annotations

from collections.abc import Iterable

from e2d.advice import Advice, Command, joined
from e2d.advice.problem import Problem
from e2d.cluster.diagnosis.quorum import (
    local_member_id,
    newest_voter_list,
    own_peer_url,
)
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.cluster.wording import list_names
from e2d.model import ChildFailed, ProblemKind
from e2d.model.codes import Code

_SECURE = "https://"


def differs_in_tls(peer_url: str, others: Iterable[tuple[str, ...]]) -> bool:
    """
    Whether this peer URL uses TLS and most others do not, or reversed.

    :param others: the peer URLs of each other member.
    """
    known = [is_secure(urls) for urls in others if urls]
    apart = known.count(not is_secure((peer_url,)))
    return apart > len(known) // 2


def is_secure(urls: tuple[str, ...]) -> bool:
    """Whether a member with these peer URLs uses TLS."""
    return any(url.startswith(_SECURE) for url in urls)


def remedy_of(peer_url: str) -> str:
    """
    Advice on how to reconnect a node whose use of TLS differs from the other members'.

    :param peer_url: the peer URL of that node.
    """
    if is_secure((peer_url,)):
        return Advice(
            "remove caCert, caKey and certs from the configuration of every node that"
            " has them, and restart e2d there: the cluster then serves as before, with"
            " all its data. To switch to TLS afterwards, follow ",
            Command("e2d certs migration"),
        )
    return (
        "configure caCert, caKey and certs on this node as on the other nodes, and"
        " restart e2d here"
    )


def mixed_tls(situation: Situation) -> Wait | None:
    """
    Report that this node uses TLS and most members do not, or the reverse; else None.
    """
    voter_list = newest_voter_list(situation)
    if voter_list is None:
        return None
    local_id = local_member_id(situation.observation)
    peer_url = own_peer_url(situation)
    if situation.policy.switches_to_tls:
        own = [
            voter.peer_urls
            for voter in voter_list.voters
            if voter.member_id == local_id
        ]
        return _not_listed(peer_url) if differs_in_tls(peer_url, own) else None
    others = [voter for voter in voter_list.voters if voter.member_id != local_id]
    if not differs_in_tls(peer_url, (voter.peer_urls for voter in others)):
        return None
    has = (
        "has TLS (caCert) but the other members do not"
        if is_secure((peer_url,))
        else "has no TLS (caCert) but the other members do"
    )
    peer_urls = list_names(", ".join(voter.peer_urls) for voter in others)
    return Wait(
        code=Code.MIXED_TLS,
        reason=f"this node {has}, so they cannot reach each other (etcd's member list"
        f" has them at {peer_urls}); the cluster serves only while a majority uses the"
        " same setting",
        remedy=remedy_of(peer_url),
    )


def _not_listed(peer_url: str) -> Wait:
    before = "accept" if is_secure((peer_url,)) else "prefer"
    return Wait(
        code=Code.MIXED_TLS,
        reason="etcd's member list does not have this member's new peer URL"
        f" {peer_url} yet, and updating it needs quorum: do not change any other node"
        " meanwhile",
        remedy=f"if this lasts, go back to certs.migration: {before} on this node, and"
        " restart e2d",
    )


_TLS_SYMPTOMS = frozenset(
    {
        Code.STARTING,
        Code.NOT_ANSWERING,
        Code.NO_QUORUM,
        Code.LEADER_UNREACHED,
        Code.APART,
    }
)
"""The codes of the symptoms that a refused TLS connection can cause."""


def explain_by_tls(step: Obstacle, situation: Situation) -> Obstacle:
    """
    Replace a symptom of a TLS fault by a wait that names it.

    It also does so if all seems well: etcd may serve on connections that were opened
    before a certificate expired, while new ones are refused.
    """
    if step is not None and not _may_be_tls_symptom(step, situation.observation):
        return step
    return mixed_tls(situation) or _refused(situation.observation) or step


def _refused(observation: Observation) -> Wait | None:
    findings = [finding for finding in observation.certificates if finding.stops]
    if not findings:
        return None
    return Wait(
        code=Code.CERTIFICATE,
        reason="; ".join(f"{finding.path} {finding.problem}" for finding in findings),
        remedy=joined("; ", dict.fromkeys(finding.remedy for finding in findings)),
    )


def _may_be_tls_symptom(step: Wait | Halt, observation: Observation) -> bool:
    child = observation.child
    if step.code is Code.ORIGINALS:
        return False  # etcd would not be started with good certificates either
    if isinstance(child, ChildFailed):
        return child.problem.kind is ProblemKind.CERTIFICATE
    return step.code in _TLS_SYMPTOMS


def certificate_warnings(observation: Observation, code: str | None) -> list[Problem]:
    """
    Warnings about this node's certificates, except those that are already reported as
    its reason to wait.

    :param code: the code of this node's current wait or halt, if any.
    """
    reported = code == Code.CERTIFICATE.value
    return [
        finding.as_problem()
        for finding in observation.certificates
        if not (reported and finding.stops)
    ]
