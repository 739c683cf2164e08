"""A problem and its remedy, as fields. See Note [Advice]. Pure."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve, frozen

from e2d.advice import Advice, converted
from e2d.advice.failure import Cause


@frozen
class Problem:
    """
    What went wrong, and what to do. Only an output joins the two, with ``str()``.

    An exception carries it as its only argument, as in ``StoreError(Problem(...))``.

    :param text: what went wrong. Like the remedy, it may be an `Advice`.
    :param remedy: what to do, if that is known.
    :param cause: why a call failed, if code that passes the problem on needs to know.
    """

    text: str
    remedy: str | None = None
    cause: Cause | None = None

    @classmethod
    def of(cls, error: BaseException) -> Problem:
        """The problem that an exception carries, or else its text without a remedy."""
        if len(error.args) == 1 and isinstance(error.args[0], Problem):
            return error.args[0]
        return cls(str(error))

    def after(self, *words: object) -> Problem:
        """This problem with some words before its text."""
        return evolve(self, text=Advice(*words, self.text))

    def converted(self, convert: Callable[[str], str]) -> Problem:
        """Apply `e2d.advice.converted` to the text and to the remedy."""
        remedy = self.remedy and converted(self.remedy, convert)
        return evolve(self, text=converted(self.text, convert), remedy=remedy)

    def __str__(self) -> str:
        """The text and the remedy in one line, which keeps their commands."""
        return Advice(self.text, "; ", self.remedy) if self.remedy else self.text


def printed(problem: Problem | None) -> str | None:
    """The line of a problem, for a field of a report; None if there is no problem."""
    return None if problem is None else str(problem)


def retried(error: Problem, name: str = "that error") -> str:
    """The remedy for an error after which e2d tries again."""
    return (error.remedy or f"fix the cause of {name}") + "; e2d retries"
