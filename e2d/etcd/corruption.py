"""
Finds the member whose keys differ, during the alarm CORRUPT.

The leader raises that alarm for a member that differs from itself, so it names a good
member if the leader is the damaged one. A member that has the alarm has applied all
writes before it, and refuses later ones. So the newest states of such members can be
compared, even if their revisions differ.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from math import inf

from attrs import define, field

from e2d.cluster.wording import list_names
from e2d.interfaces import EtcdError, IEtcdPeers, ILoop
from e2d.model import Alarm, EtcdMember
from e2d.model.codes import Code
from e2d.status.warnings import StatusWarning, coded
from e2d.support.services import InterruptibleService

_CHECK_SECONDS = 5.0
_REST_SECONDS = 60.0
_REST_FACTOR = 30
"""
The least interval between two comparisons of the members' key hashes, as a multiple of
the last comparison's duration. Hashing stalls a member.
"""


@define(eq=False, repr=False, kw_only=True)
class CorruptionCheck(InterruptibleService):
    """
    Compares the hashes of all members' keys during the alarm CORRUPT.

    It asks one member at a time, and repairs nothing.
    """

    retry_seconds = _REST_SECONDS
    _loop: ILoop
    _peers: IEtcdPeers
    _finding: str | None = field(default=None, init=False)
    _rests_until: float = field(default=-inf, init=False)

    def warnings(self) -> list[StatusWarning]:
        """
        A warning with the last comparison of the members' key hashes, during the alarm
        CORRUPT.
        """
        return coded(Code.CORRUPT, self._finding)

    async def _turn(self) -> float:
        last = self._loop.last_situation()
        began = self._clock.seconds()
        if last is None or last.observation.alarms is None:
            if began >= self._rests_until:
                self._finding = None  # it is out of date
        elif not last.observation.alarmed(Alarm.CORRUPT):
            self._finding = None
            self._rests_until = -inf
        elif began >= self._rests_until and last.observation.members:
            members = [member for member in last.observation.members if member.started]
            self._finding = compare(
                {member.name: await self._hash(member) for member in members}
            )
            rest = _REST_FACTOR * (self._clock.seconds() - began)
            self._rests_until = began + max(_REST_SECONDS, rest)
        return _CHECK_SECONDS

    async def _hash(self, member: EtcdMember) -> tuple[int, int] | None:
        if (client := self._peers.client(member.client_urls)) is None:
            return None
        try:
            before = await client.status()
            key_hash = await client.hash_kv(None)
            after = await client.status()
        except EtcdError:
            return None
        has_alarm = all(
            Alarm.CORRUPT in " ".join(status.errors) for status in (before, after)
        )
        return key_hash if has_alarm else None


def compare(hashes: Mapping[str, tuple[int, int] | None]) -> str:
    """
    Compare the hashes of the members' keys, and say which members differ.

    :param hashes: each member's hash and compact revision, by name; None if not known.
    """
    answers = {name: answer for name, answer in hashes.items() if answer}
    # Hashes are comparable only if they start at the same compact revision.
    starts = [start for _, start in answers.values()]
    usual_start = max(starts, key=starts.count, default=None)
    known = {
        name: key_hash
        for name, (key_hash, start) in answers.items()
        if start == usual_start
    }
    missing = sorted(hashes.keys() - known.keys())
    gap = f" (no comparable hash from {list_names(missing)})" if missing else ""
    if len(known) <= 1:
        return f"the members' keys cannot be compared{gap}"
    ((usual, count),) = Counter(known.values()).most_common(1)
    same = list_names(sorted(name for name in known if known[name] == usual))
    others = list_names(sorted(name for name in known if known[name] != usual))
    if count == len(known):
        return f"{same} have the same keys{gap}"
    if count <= len(hashes) // 2:
        return f"the members' keys differ, and no majority agrees{gap}"
    return f"the keys of {others} differ from those of {same}, which agree{gap}"
