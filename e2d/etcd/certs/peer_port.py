"""
Remembers whether all peer certificates have the common name that e2d gives them, so
that etcd's peer port may require that name; see Note [One name or none].
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from attrs import define, field

from e2d.advice import Advice, Command
from e2d.cluster.recovery.quarantine import is_closed_for_auth
from e2d.cluster.situation import Situation
from e2d.cluster.trust.peer_names import known_elsewhere, member_urls, why_open
from e2d.etcd.certs.ca_directory import CADirectory
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.command_line import PeerAccess
from e2d.interfaces import DataDirectoryError, ILoop
from e2d.model import ChildState, EtcdStart, InitialState, Serving
from e2d.model.codes import Code
from e2d.model.trust import PEER_NAME
from e2d.status.warnings import StatusWarning
from e2d.support.files import RunInPool
from e2d.support.services import PeriodicService

_RECORD = "peer-port"
_INTERVAL_SECONDS = 3.0


@define(eq=False, repr=False, kw_only=True)
class PeerPort(PeriodicService):
    """
    Tracks whether etcd's peer port can safely be restricted to certificates with the
    common name ``etcd-peer``.

    The answer is kept on disk, since a member starts before it reaches any other node.

    :ivar all_named: whether the certificates of all members are known to have that
        name.
    """

    _files: CADirectory
    _records: RecordStore
    _run_in_pool: RunInPool
    _loop: ILoop
    all_named: bool | None = field(default=None, init=False)
    _stored: bool | None = field(default=None, init=False)

    async def may_restrict(self, start: EtcdStart) -> bool:
        """Whether this start of etcd may require `PEER_NAME` in peer certificates."""
        await self._load()
        named = await self._run_in_pool(self._files.has_peer_name)
        situation = self._loop.last_situation()
        allowed = situation is not None and not self._why_open(
            situation, self._unchecked(start, situation), named=named
        )
        self.all_named = allowed
        if allowed:
            self._stored = None  # the directory may have been emptied meanwhile
        await self._store()
        return allowed and not self._files.configuration.tls_stage.is_mixed

    def _unchecked(
        self, start: EtcdStart, situation: Situation
    ) -> Sequence[str] | None:
        others = [url for name, url in start.peers if name != start.name]
        if others or start.state is InitialState.NEW:  # the member's first start
            return () if known_elsewhere(situation) else others
        # A restored cluster begins with this member alone, unless a record knows more.
        is_restored = start.quarantined and not is_closed_for_auth(situation)
        is_alone = is_restored and self._stored is None
        return () if self.all_named or is_alone else None

    def _why_open(
        self, situation: Situation, unchecked: Sequence[str] | None, *, named: bool
    ) -> str | None:
        if not named:
            return f"this node's peer certificate is not named {PEER_NAME}"
        return why_open(situation, unchecked)

    def _why_open_now(self, situation: Situation) -> str | None:
        file = situation.observation.ca_file
        unchecked = () if self.all_named else member_urls(situation)
        named = file is None or file.report.named
        return self._why_open(situation, unchecked, named=named)

    def observe(self, situation: Situation, _plan: object = None) -> None:
        """
        Update which members' peer certificates are known to have the common name (CN)
        that e2d uses for peers.

        Called in each turn of the control loop, before that turn can stop etcd.
        """
        if self.all_named is not None and situation.observation.ca_file is not None:
            self.all_named = self._why_open_now(situation) is None

    def warnings(
        self, access: PeerAccess | None, child: ChildState | None = None
    ) -> Iterator[StatusWarning]:
        """
        Warn if any client certificate can use the running etcd's peer port.

        A switch to TLS has a warning of its own.
        """
        situation = self._loop.last_situation()
        if situation is None or self._files.configuration.tls_stage.is_mixed:
            return
        if access is None and isinstance(child, Serving) and child.adopted:
            yield StatusWarning(
                Code.OPEN_PEER_PORT,
                "cannot check whether clients can use etcd's peer port, because the"
                " flags of the running etcd are not known",
                remedy=Advice("run ", Command("e2d restart")),
                is_choice=True,
            )
        if access is PeerAccess.OPEN_BY_OPERATOR:
            reason: str | None = (
                "etcd.extraArgs has an empty peer-cert-allowed-cn or"
                " peer-cert-allowed-hostname"
            )
        elif access is PeerAccess.OPEN and situation.observation.ca_file is not None:
            reason = self._why_open_now(situation)
        else:
            return
        yield StatusWarning(
            Code.OPEN_PEER_PORT,
            "any client certificate can use etcd's peer port, because"
            f" {reason or 'etcd was started before that could be restricted'}",
            remedy=None if reason else Advice("run ", Command("e2d restart --rolling")),
            is_choice=True,
        )

    async def _turn(self) -> float:
        await self._load()
        situation = self._loop.last_situation()
        observation = None if situation is None else situation.observation
        if (
            observation
            and observation.data_in_place
            and isinstance(observation.child, Serving)
        ):
            await self._store()
        return _INTERVAL_SECONDS

    async def _load(self) -> None:
        """
        Read from disk, once, whether etcd's peer port may require e2d's common name in
        peer certificates.

        A damaged file counts as missing: the name is then not required, and e2d warns.
        """
        record = None
        if self.all_named is None:
            with suppress(DataDirectoryError):
                record = await self._records.read(_RECORD)
        if self.all_named is None:  # another call may have been faster
            self.all_named = (record or {}).get("all_named") is True
            self._stored = None if record is None else self.all_named

    async def _store(self) -> None:
        """
        Write to disk whether etcd's peer port may require the common name of peer
        certificates, if that has changed.

        Errors are ignored, since a full disk must not keep etcd from starting. The next
        call tries again.
        """
        if (known := bool(self.all_named)) != self._stored:
            with suppress(DataDirectoryError):
                await self._records.write(_RECORD, {"all_named": known})
                self._stored = known
