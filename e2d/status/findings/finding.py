"""One thing that is wrong with a cluster, a node or the backups. Pure."""

from __future__ import annotations

from attrs import field, frozen

from e2d.advice import Advice
from e2d.advice.problem import Problem
from e2d.cluster.wording import list_names
from e2d.model.codes import Code, Rank, Severity, Traits, traits_of
from e2d.model.summary import NodeWarning


def _text_of(code: Code | str) -> str:
    return code.value if isinstance(code, Code) else code


@frozen
class Finding:
    """
    One thing that is wrong. The row of its code says how serious it is.

    :param code: a string, because a newer e2d on another node may have more codes.
    :param nodes: the nodes that it is about; none if it is about the whole cluster.
    :param cause: the finding that explains it, which is in the same list.
    :param topic: a few words for it, if they say more than its code's topic.
    :param warning: the warning that it quotes, if any.
    :param is_plan: whether it is the reason why this node waits or halts.
    :param is_relayed: whether the problem is in the words of other nodes.
    :param degrades: whether the cluster lacks a voter or its leader, or has an alarm.
    :param is_expected: whether it raises no alert, as a stopped member in a pause.
    """

    code: str = field(converter=_text_of)
    problem: Problem
    nodes: tuple[str, ...] = ()
    cause: Finding | None = field(default=None, kw_only=True)
    topic: str = field(default="", kw_only=True)
    warning: NodeWarning | None = field(default=None, kw_only=True)
    is_plan: bool = field(default=False, kw_only=True)
    is_relayed: bool = field(default=False, kw_only=True)
    degrades: bool = field(default=False, kw_only=True)
    is_expected: bool = field(default=False, kw_only=True)

    @property
    def traits(self) -> Traits:
        """The row of the finding's code."""
        return traits_of(self.code)

    @property
    def root(self) -> Finding:
        """The finding's deepest cause, or the finding itself if it has none."""
        return self.cause.root if self.cause else self

    @property
    def text(self) -> str:
        """What is wrong. The words of other nodes begin with ``on NODE:``."""
        return self._attributed(self.problem.text)

    @property
    def remedy(self) -> str | None:
        """What to do, unless its cause says that."""
        remedy = self.problem.remedy
        is_told = self.cause and self.cause.advice
        return self._attributed(remedy) if remedy and not is_told else None

    @property
    def advice(self) -> str | None:
        """The remedy of the finding's cause, or else the finding's own."""
        return self.remedy or (self.cause.advice if self.cause else None)

    @property
    def is_about_cluster(self) -> bool:
        """Whether other nodes' findings with its code say the same."""
        is_about_disk = self.warning and self.warning.is_about_disk
        return self.traits.about_cluster and not is_about_disk

    @property
    def is_remote_setting(self) -> bool:
        """Whether the finding is of other nodes' settings, which only the page has."""
        return self.is_relayed and not self.traits.is_relayed

    @property
    def is_halt(self) -> bool:
        """Whether e2d has halted on this node because of it."""
        return self.is_plan and self.traits.rank is Rank.HALT

    @property
    def spoils_health(self) -> bool:
        """Whether the cluster is not called healthy while it stands."""
        return self.is_plan or self.traits.spoils_health

    @property
    def is_fault(self) -> bool:
        """Whether ``e2d_fault`` has its code, so that it raises an alert."""
        is_asked_for = self.is_expected or self.traits.severity is Severity.NONE
        return self.spoils_health and not is_asked_for

    def has_code(self, *codes: Code) -> bool:
        """Whether its code is one of these."""
        return any(self.code == code.value for code in codes)

    def _attributed(self, words: str) -> str:
        where = f"on {list_names(self.nodes)}: "
        return Advice(where, words) if self.is_relayed else words
