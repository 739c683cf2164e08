"""
The releases of etcd: what each minor version can do, and which have known defects.

Pure. To support a new minor version of etcd, add a row to `LINES`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from attrs import frozen

from e2d.model import ChildProblem, EtcdVersion, ProblemKind

_LIMIT_BYTES = 4096
"""``etcd --version`` prints five short lines."""

_VERSION = re.compile(
    rb"^etcd Version: (\d{1,4})\.(\d{1,4})\.(\d{1,4})(?:[-+~][^\r\n]{0,80})?\r?$",
    re.MULTILINE,
)


class NotEtcd(ValueError):
    """The program does not print a version as etcd does."""


def parse_version(output: bytes) -> EtcdVersion:
    """
    Find the version in the output of ``etcd --version``.

    :raises NotEtcd: the output has none.
    """
    found = _VERSION.search(output[:_LIMIT_BYTES])
    if found is None:
        raise NotEtcd("the output has no line 'etcd Version: X.Y.Z'")
    major, minor, patch = found.groups()
    return EtcdVersion(int(major), int(minor), int(patch))


@frozen(kw_only=True)
class ReleaseLine:
    """
    A minor version of etcd, and the features that not all of them have.

    :param number: major and minor version.
    :param feature_gates: it has ``--feature-gates``.
    :param max_learners: it has ``--max-learners``; other versions accept one learner.
        From the help of 3.4.23, 3.5.16 and 3.6.14.
    :param compact_hash_check_since: the first patch release that can compare hashes
        at each compaction; None if none can.
    """

    number: tuple[int, int]
    feature_gates: bool
    max_learners: bool
    compact_hash_check_since: int | None


LINES = (
    ReleaseLine(
        number=(3, 4),
        feature_gates=False,
        max_learners=False,
        compact_hash_check_since=None,
    ),
    ReleaseLine(
        number=(3, 5),
        feature_gates=False,
        max_learners=False,
        compact_hash_check_since=5,
    ),
    ReleaseLine(
        number=(3, 6),
        feature_gates=True,
        max_learners=True,
        compact_hash_check_since=0,
    ),
    ReleaseLine(
        number=(3, 7),
        feature_gates=True,
        max_learners=True,
        compact_hash_check_since=0,
    ),
)
"""The minor versions that e2d supports, oldest first."""


def line_of(version: EtcdVersion) -> ReleaseLine | None:
    """The minor version that a version belongs to, None if e2d does not support it."""
    return next((line for line in LINES if line.number == version.line), None)


INITIAL_CHECK_FLAG = "experimental-initial-corrupt-check"
INITIAL_CHECK_GATE = "InitialCorruptCheck"


def corruption_check_flags(version: EtcdVersion) -> tuple[tuple[str, str], ...]:
    """Flags that turn on etcd's checks for corruption, which are off by default."""
    line = line_of(version)
    assert line is not None, version
    if line.feature_gates:
        return ()
    flags = [(INITIAL_CHECK_FLAG, "true")]
    since = line.compact_hash_check_since
    if since is not None and version.patch >= since:
        flags.append(("experimental-compact-hash-check-enabled", "true"))
    return tuple(flags)


def corruption_check_gates(version: EtcdVersion) -> tuple[tuple[str, str], ...]:
    """Feature gates that turn on etcd's checks for corruption, if it has gates."""
    line = line_of(version)
    assert line is not None, version
    if not line.feature_gates:
        return ()
    return ((INITIAL_CHECK_GATE, "true"), ("CompactHashCheck", "true"))


# -- known-bad releases ---------------------------------------------------------


@frozen(kw_only=True)
class Defect:
    """
    A defect of a range of releases that can lose or damage data.

    :param first: the first release that has it.
    :param last: the last release that has it.
    :param effect: what may happen, as the end of a sentence.
    :param reference: etcd's issue or pull request.
    :param is_tolerable: e2d only warns, and runs a cluster with it: the defect is rare,
        and distributions ship such releases.
    """

    first: EtcdVersion
    last: EtcdVersion
    effect: str
    reference: str
    is_tolerable: bool = False


def _tolerable_defects(
    effect: str, reference: str, *fixed: EtcdVersion
) -> tuple[Defect, ...]:
    """
    A defect that one or more minor versions had from their first release.

    :param fixed: the first release without it, for each of these minor versions.
    """
    return tuple(
        Defect(
            first=EtcdVersion(each.major, each.minor, 0),
            last=EtcdVersion(each.major, each.minor, each.patch - 1),
            effect=effect,
            reference=reference,
            is_tolerable=True,
        )
        for each in fixed
    )


# The tolerable ones are from https://github.com/etcd-io/etcd/tree/main/CHANGELOG up to
# 3.4.45, 3.5.33, 3.6.14 and 3.7.1. Defects that only prevent a start, or give clients
# stale answers, are left out.
_DEFECTS = (
    Defect(
        first=EtcdVersion(3, 4, 0),
        last=EtcdVersion(3, 4, 20),
        effect="acknowledged writes can be lost when it is killed",
        reference="etcd#14370",
    ),
    Defect(
        first=EtcdVersion(3, 4, 20),
        last=EtcdVersion(3, 4, 21),
        effect="members can disagree after a snapshot is received with auth on",
        reference="etcd#14648",
    ),
    Defect(
        first=EtcdVersion(3, 5, 0),
        last=EtcdVersion(3, 5, 2),
        effect="members can disagree after it is killed under load",
        reference="etcd#13766",
    ),
    Defect(
        first=EtcdVersion(3, 5, 0),
        last=EtcdVersion(3, 5, 4),
        effect="acknowledged writes can be lost when it is killed",
        reference="etcd#14370",
    ),
    Defect(
        first=EtcdVersion(3, 5, 0),
        last=EtcdVersion(3, 5, 5),
        effect="members can disagree after it is killed while it defragments",
        reference="etcd#14685",
    ),
    Defect(
        first=EtcdVersion(3, 5, 5),
        last=EtcdVersion(3, 5, 5),
        effect="members can disagree after a snapshot is received with auth on",
        reference="etcd#14648",
    ),
    *_tolerable_defects(
        "keys of a lease that is kept alive can be deleted after a change of leader",
        "etcd#16822",
        EtcdVersion(3, 4, 31),
        EtcdVersion(3, 5, 13),
    ),
    *_tolerable_defects(
        "its revision can go backwards when it is killed while it compacts",
        "etcd#17780",
        EtcdVersion(3, 4, 32),
        EtcdVersion(3, 5, 14),
    ),
    *_tolerable_defects(
        "a failed transaction can be partly applied",
        "etcd#18679",
        EtcdVersion(3, 5, 17),
    ),
    *_tolerable_defects(
        "data can be damaged when a snapshot is received while it defragments",
        "etcd#20650",
        EtcdVersion(3, 4, 38),
        EtcdVersion(3, 5, 23),
        EtcdVersion(3, 6, 5),
    ),
    *_tolerable_defects(
        "removed members can come back when it is upgraded to 3.6",
        "etcd#20967",
        EtcdVersion(3, 5, 26),
    ),
)


def defects(version: EtcdVersion) -> tuple[Defect, ...]:
    """The known defects of a release that can lose or damage data."""
    return tuple(
        defect for defect in _DEFECTS if defect.first <= version <= defect.last
    )


def _described(found: Sequence[Defect]) -> str:
    return "; ".join(f"{each.effect} ({each.reference})" for each in found)


def _first_fixed_release(found: Sequence[Defect]) -> EtcdVersion:
    """The first later release that has none of these defects."""
    last = max(each.last for each in found)
    return EtcdVersion(last.major, last.minor, last.patch + 1)


def version_refusal(
    version: EtcdVersion, *, cluster_size: int, allowed: Collection[str]
) -> ChildProblem | None:
    """
    The reason why e2d does not run this release here, None if it does.

    A cluster of one member may run a release with known defects, with a warning. It has
    no other member to disagree with, and this release may have written its data
    already.

    :param cluster_size: ``requiredClusterSize``.
    :param allowed: ``etcd.allowVersion``: versions that the operator accepts.
    """
    if line_of(version) is None:
        first, last = LINES[0].number, LINES[-1].number
        return ChildProblem(
            kind=ProblemKind.VERSION_REFUSED,
            message=f"etcd {version} is not supported (e2d supports"
            f" {first[0]}.{first[1]} to {last[0]}.{last[1]})",
            remedy="install a supported version of etcd, or set etcd.binary to one",
        )
    grave = [each for each in defects(version) if not each.is_tolerable]
    if not grave or cluster_size <= 1 or str(version) in allowed:
        return None
    return ChildProblem(
        kind=ProblemKind.VERSION_REFUSED,
        message=f"etcd {version} has known bugs that make it unsafe in a cluster:"
        f" {_described(grave)}",
        remedy=f"install etcd {_first_fixed_release(grave)} or later; to run this"
        f' version anyway, set etcd.allowVersion: ["{version}"]',
    )


def version_warnings(version: EtcdVersion) -> tuple[str, ...]:
    """Warnings for the operator about the known defects of a release."""
    found = defects(version)
    if not found:
        return ()
    return (
        f"etcd {version} has known bugs: {_described(found)}; install etcd"
        f" {_first_fixed_release(found)} or later",
    )
