"""The errors that are raised for missing, damaged or unreadable backups."""

from __future__ import annotations

from collections.abc import Sequence

from e2d.advice import Advice, Command, quoted
from e2d.model.recovery import FailureCause, RestoreFailure, RestoreOffer


class ArchiveError(Exception):
    """
    A backup is missing, damaged or can't be opened.

    The message is one line. It says what is wrong and, if possible, what to do.

    :ivar failure: the error in structured form, for the report of a failed restore.
    :ivar fault: the reason without the advice to use another snapshot, if it has that.
    :ivar damage: what is wrong with the pages of a database, if that is the reason.
    :ivar title: the title that `about` has put in front of the message, if any.
    """

    damage: str | None = None
    title: str | None = None

    def __init__(
        self, message: str, *, lacks_key: bool = False, fault: str | None = None
    ) -> None:
        super().__init__(message)
        self.fault = fault
        self.failure = RestoreFailure(message, cause=FailureCause(lacks_key=lacks_key))

    def about(self, title: str) -> ArchiveError:
        """A copy of this error, with the backup's title in front of its message."""
        error = self._after(f"{title}: ")
        error.title = title
        return error

    def _after(self, words: str) -> ArchiveError:
        return ArchiveError(
            Advice(words, self),
            lacks_key=self.failure.cause.lacks_key,
            fault=self.fault and words + self.fault,
        )


class LaterFormat(ArchiveError):
    """
    A document in the snapshot store is not known to be damaged, but only a later e2d
    can read it.
    """


def bad_snapshot(problem: str, part: str = "snapshot") -> ArchiveError:
    """The error for a snapshot that cannot be used, such as one that "is truncated"."""
    fault = f"the {part} {problem}"
    return ArchiveError(f"{fault}; use another snapshot", fault=fault)


class KeyMissing(ArchiveError):
    """
    The key that decrypts or verifies a backup is not available.

    The backup itself is not known to be damaged.

    :param reason: a message that says which key is missing.
    :param to_open: whether the backup can't be decrypted.
    :param to_check: whether its signature can't be checked.
    :ivar key_files: other key files, which a command suggested to the operator must
        also pass with ``--key``.
    """

    key_files: Sequence[str] = ()

    def __init__(
        self, reason: str, *, to_open: bool = False, to_check: bool = False
    ) -> None:
        self.reason = reason
        self.to_open = to_open
        self.to_check = to_check
        offer = self.offer()
        options = quoted(*offer.arguments)
        advice = f"{offer.condition}, run the same command with {options}"
        super().__init__(f"{reason}; {advice}", lacks_key=True)

    def _after(self, words: str) -> KeyMissing:
        reason = f"{words}{self.reason}"
        return KeyMissing(reason, to_open=self.to_open, to_check=self.to_check)

    def advice(self, command: Command) -> str:
        """Advise running ``command`` with options that make up for the missing key."""
        offer = self.offer()
        return offer.advice(command.with_options(*offer.arguments))

    def offer(self, *arguments: str) -> RestoreOffer:
        """
        Suggest a restore with these arguments, adding ``--key`` if the backup can't be
        decrypted, and ``--unsigned`` if its signature can't be checked.
        """
        conditions = []
        words = []
        for path in self.key_files:
            words += ["--key", path]
        if self.to_open:
            conditions.append("KEYFILE has that private key, secret or passphrase")
            words += ["--key", "KEYFILE"]
        if self.to_check:
            conditions.append("you trust everybody who can write to the snapshot store")
            words.append("--unsigned")
        return RestoreOffer(f"if {', and '.join(conditions)}", (*arguments, *words))
