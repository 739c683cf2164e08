"""Why the backups do not give a state that was asked for, and what they can give."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import frozen

from e2d import shell
from e2d.archive.errors import ArchiveError
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.model.recovery import FailureCause, RestoreFailure, RestoreOffer


@frozen
class Alternative:
    """
    A state that can be asked for instead.

    :param what: describes it, after the word "for".
    :param version: of a snapshot.
    """

    what: str
    version: str | None = None
    revision: int | None = None
    generation: int | None = None

    @property
    def arguments(self) -> list[str]:
        """What a command is given for it."""
        words = [self.version] if self.version else []
        if self.revision is not None:
            words += ["--revision", str(self.revision)]
        if self.generation is not None:
            words += ["--generation", str(self.generation)]
        return words


class NotRestorable(ArchiveError):
    """The store does not have a state, or it is not clear which one is meant."""

    def __init__(self, reason: str, choices: Sequence[Alternative] = ()) -> None:
        self.reason, self.choices = reason, tuple(choices)
        super().__init__(self.with_advice(lambda each: shell.restore(*each.arguments)))

    @property
    def failure(self) -> RestoreFailure:
        """See `ArchiveError.failure`."""
        offers = tuple(
            RestoreOffer(f"for {each.what}", tuple(each.arguments))
            for each in self.choices
        )
        return RestoreFailure(self.reason, offers, self.cause)

    def with_advice(self, command: Callable[[Alternative], str]) -> str:
        """The reason, and a command for each choice."""
        advice = (f"for {each.what}, run `{command(each)}`" for each in self.choices)
        return "; ".join([self.reason, *advice])


class LogBroken(NotRestorable):
    """The change log cannot be applied beyond a revision."""

    def __init__(self, folder: ClusterFolder, reached: int, why: str) -> None:
        # After a restore, several generations may have that revision.
        generation = folder.generation if folder.generation > 1 else None
        what = "that revision, without the later changes"
        super().__init__(
            f"the change log can be restored only up to revision {reached}: {why}",
            [Alternative(what, revision=reached, generation=generation)],
        )
        self.reached = reached
        self.cause = FailureCause(before_gap=tuple(self.choices[0].arguments))


class NotListed(NotRestorable):
    """A cluster is known to have had a newer snapshot than any that is listed."""

    def __init__(self, name: SnapshotName, listed: SnapshotName | None) -> None:
        super().__init__(
            f"the cluster's newest snapshot was {name.version}, but the snapshot store"
            " does not list it",
            [Alternative("the newest listed one", listed.version)] if listed else [],
        )
        self.name = name
