"""Words why a drill has failed or was skipped, for etcd and for the status."""

from __future__ import annotations

from attrs import evolve

from e2d.advice import cut
from e2d.advice.problem import Problem
from e2d.cluster.backups.drills import DrillView, cited_reason
from e2d.cluster.etcd_keys import DrillReason, DrillRecord
from e2d.cluster.key_text import MAX_QUOTED
from e2d.model.codes import Code
from e2d.model.summary import DRILL_FAILED, DRILLS_SKIPPED
from e2d.status.warnings import StatusWarning, coded


def drill_warnings(record: DrillRecord | None) -> list[StatusWarning]:
    """
    The warnings about failed or skipped restore drills.

    Only this node's own drill gives advice. Any other reason was read from etcd.
    """
    if record is None:
        return []
    warnings = []
    for drill, headline, why in (
        ("failed", DRILL_FAILED, record.problem),
        ("skipped", DRILLS_SKIPPED, record.skipped),
    ):
        if why is not None:
            problem = (why.own or Problem(cited_reason(why))).after(f"{headline}: ")
            (warning,) = coded(Code.DRILL, problem)
            warnings.append(evolve(warning, drill=drill, is_quoted=not why.own))
    return warnings


def _escaped(text: str) -> str:
    return text.encode("unicode_escape").decode()


def reason_of(view: DrillView, error: Exception, store: str = "") -> DrillReason:
    """A drill's error with the node's name, printable and short enough for etcd."""
    problem = Problem.of(error).after(f"on {view.member}: ", store).converted(_escaped)
    room = max(0, MAX_QUOTED - len(problem.text) - len("; "))
    own = Problem(
        cut(problem.text, MAX_QUOTED), cut(problem.remedy or "", room) or None
    )
    return DrillReason(str(own), own)
