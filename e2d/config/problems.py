"""Errors and warnings about a configuration, each with its position and a remedy."""

from __future__ import annotations

import re
from collections.abc import Iterable
from difflib import SequenceMatcher

from attrs import define, evolve, field, frozen

from e2d.advice import Advice
from e2d.advice.masking import MASK, masked_values
from e2d.model.codes import Code

_SHOWN_LENGTH = 80
"""Messages show this many characters of a value, so that they stay short."""

_SHOWN_PROBLEMS = 100
"""
The maximum number of configuration problems that a message lists. A file that is not a
configuration at all has thousands.
"""

_MIN_LIKENESS = 0.65
"""The similarity, from 0 to 1, from which a word counts as a misspelling of another."""

_PREFIX_LIKENESS_WEIGHT = 0.9
"""
The factor for a word's similarity if it resembles only the start of a longer word.
"""


@frozen(order=True)
class Place:
    """
    A position in a configuration file: line and column, counted from 1.

    :param origin: the flag or variable, if the value is not from a file; else "".
    """

    line: int
    column: int
    origin: str = ""


@frozen(kw_only=True)
class ConfigProblem:
    """
    An error or a warning about a configuration.

    :param source: the file's name as the user gave it.
    :param place: None where the whole file is meant.
    :param key: the path of the key; "" for none.
    :param message: what is wrong, with the offending value.
    :param suggestion: what to write instead, or "".
    :param about: the paths whose values are in doubt, if these are not just ``key``.
    :param code: of a warning that can be acknowledged.
    :param file_at_fault: the file that causes it, if that is a key or a certificate.
    """

    source: str
    place: Place | None
    key: str
    message: str
    suggestion: str = ""
    about: tuple[str, ...] = ()
    code: Code | None = None
    file_at_fault: str | None = None

    def __str__(self) -> str:
        where = self.source
        if self.place is not None and not self.place.origin:
            where = f"{where}:{self.place.line}:{self.place.column}"
        return Advice(f"{where}: ", self.text)

    @property
    def text(self) -> str:
        """The problem's message and suggestion, without its position in the file."""
        if not self.suggestion:
            return self.message
        joint = "," if self.suggestion.endswith("?") else ";"
        return Advice(f"{self.message}{joint} ", self.suggestion)


class ConfigurationError(Exception):
    """
    A configuration that can't be used.

    :param problems: all of them, in the order of the text.
    """

    def __init__(self, problems: Iterable[ConfigProblem]) -> None:
        self.problems = tuple(problems)
        assert self.problems
        shown = [str(problem) for problem in self.problems[:_SHOWN_PROBLEMS]]
        if len(self.problems) > _SHOWN_PROBLEMS:
            shown.append(f"and {len(self.problems) - _SHOWN_PROBLEMS} more")
        super().__init__("\n".join(shown))


class InvalidValue(Exception):
    """
    A configuration value is invalid. The arguments are the message and, optionally, a
    suggestion.
    """


@define(eq=False)
class ProblemLog:
    """
    Collects a configuration's errors and warnings, so that all are reported at once.

    :param source: the file's name as the user gave it.
    """

    _source: str
    _problems: list[ConfigProblem] = field(factory=list, init=False)
    _warnings: list[ConfigProblem] = field(factory=list, init=False)

    @property
    def is_full(self) -> bool:
        """Whether there are as many errors as a message lists."""
        return len(self._problems) >= _SHOWN_PROBLEMS

    def error(
        self,
        place: Place | None,
        key: str,
        message: str,
        suggestion: str = "",
        *,
        about: tuple[str, ...] = (),
    ) -> None:
        """Record an error that makes the configuration unusable."""
        found = self._found(place, key, message, suggestion)
        self._problems.append(evolve(found, about=about))

    def warn(
        self,
        place: Place | None,
        key: str,
        message: str,
        suggestion: str = "",
        code: Code = Code.CONFIGURATION,
    ) -> None:
        """Record a warning about a configuration key."""
        found = self._found(place, key, message, suggestion)
        self._warnings.append(evolve(found, code=code))

    def turn_into_warnings(self, place: Place, used: str) -> None:
        """
        Downgrade the errors at one position in the file to warnings.

        :param used: the value that is used instead.
        """
        there = [problem for problem in self._problems if problem.place == place]
        self._problems = [problem for problem in self._problems if problem not in there]
        self._warnings += [
            evolve(
                problem,
                suggestion=f"{quoted(used)} is used",
                code=Code.CONFIGURATION,
            )
            for problem in there
        ]

    def errors(self) -> tuple[ConfigProblem, ...]:
        """The configuration's errors, in the order of their positions in the file."""
        return tuple(sorted(self._problems, key=_order))

    def warnings(self) -> tuple[ConfigProblem, ...]:
        """The configuration's warnings, in the order of their positions in the file."""
        return tuple(sorted(self._warnings, key=_order))

    def _found(
        self, place: Place | None, key: str, message: str, suggestion: str
    ) -> ConfigProblem:
        return ConfigProblem(
            source=place.origin if place and place.origin else self._source,
            place=place,
            key=key,
            message=message,
            suggestion=suggestion,
        )


def _order(problem: ConfigProblem) -> Place:
    return problem.place or Place(0, 0)


def quoted(text: str) -> str:
    """
    A value as messages show it: in back quotes, short, in one line, and without the
    login and query of a URL, or the value in ``name=value``.

    :param text: any text, also one that is meant to confuse a terminal.
    """
    text = re.sub(r"(?<=://)[^\s/]+(?=@)", MASK, text)
    # The query is optional, so that a text without one is searched only once.
    text = re.sub(r"(://[^\s?]*\??)(\S*)", lambda m: m[1] + (m[2] and MASK), text)
    text = masked_values(text)
    shown = text if len(text) <= _SHOWN_LENGTH else text[: _SHOWN_LENGTH - 3] + "..."
    return "`" + "".join(c if c.isprintable() else repr(c)[1:-1] for c in shown) + "`"


def nearest(word: str, known: Iterable[str]) -> str | None:
    """
    Find the known word that is closest to a misspelt one.

    :param known: every valid word.
    :return: one of them, or None when nothing comes close.
    """
    scored = [
        (_likeness(word[:_SHOWN_LENGTH], candidate), candidate) for candidate in known
    ]
    score, meant = max(scored, default=(0.0, ""))
    return meant if score >= _MIN_LIKENESS else None


def _likeness(word: str, candidate: str) -> float:
    """
    The similarity of two words, from 0 to 1. Resembling the start of a longer candidate
    counts too.
    """
    word = word.casefold()
    candidate = candidate.casefold()
    whole = SequenceMatcher(None, word, candidate).ratio()
    start = SequenceMatcher(None, word, candidate[: len(word) + 1]).ratio()
    return max(whole, start * _PREFIX_LIKENESS_WEIGHT)


def suggestion_for(word: str, known: Iterable[str]) -> str:
    """
    Suggest the known word that is closest to a misspelt one.

    :param known: every valid word.
    :return: a question, or "" when nothing comes close.
    """
    meant = nearest(word, known)
    return "" if meant is None else f"did you mean `{meant}`?"
