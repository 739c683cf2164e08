"""Warns if JSON clients can act as the etcd user that the server certificate names."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress

from attrs import define, field

from e2d.advice import Advice, Command
from e2d.etcd.certs.pem_files import CertificateError, may_be_client, read_certificates
from e2d.interfaces import EtcdError
from e2d.model import ChildState, Serving
from e2d.model.codes import Code
from e2d.pki.certificates import EXTENSION_ERRORS, common_name_of
from e2d.status.warnings import StatusWarning
from e2d.support.files import RunInPool
from e2d.support.services import InterruptibleService

INTERVAL_SECONDS = 600.0
"""Long, because an old etcd logs each question: see Note [Is authentication on]."""

RETRY_SECONDS = 30.0


@define(eq=False, repr=False, kw_only=True)
class GatewayUser(InterruptibleService):
    """
    Checks each etcd that serves with its JSON gateway; see `e2d.pki.renewal` for why.

    A name counts until etcd restarts, since the gateway keeps its connection.

    :param cert: the path of the server certificate.
    :param ca: the path of the CA's certificate.
    """

    _cert: str
    _ca: str
    _run_in_pool: RunInPool
    _auth_enabled: Callable[[], Awaitable[bool]]
    _pid: int | None = field(default=None, init=False)
    _name: str = field(default="", init=False)
    _has_logins: bool = field(default=False, init=False)

    def observe(self, child: ChildState, *, has_gateway: bool) -> None:
        """Start again if another etcd serves."""
        if not isinstance(child, Serving):
            return
        pid = child.pid if has_gateway else None
        if pid != self._pid:
            self._pid = pid
            self._name = ""
            self._repeater.wake()

    def warnings(self) -> Iterator[StatusWarning]:
        """Warn as of a risky setting: the user may well have no rights."""
        if self._name and self._has_logins:
            yield StatusWarning(
                Code.ETCD,
                "JSON clients that have not logged in can act as the etcd user"
                f" {self._name[:64]!a}, the common name of {self._cert}",
                remedy=Advice(
                    "if that user has any rights, use a separate server certificate"
                    " without a common name, and run ",
                    Command("e2d restart"),
                    " (restart e2d itself if the path has changed)",
                ),
                is_choice=True,
            )

    async def _turn(self) -> float:
        if (pid := self._pid) is None:
            return INTERVAL_SECONDS
        name = await self._run_in_pool(self._read_name)
        if name and pid == self._pid:
            self._name = name
        try:
            self._has_logins = bool(self._name) and await self._auth_enabled()
        except EtcdError:
            return RETRY_SECONDS
        return INTERVAL_SECONDS

    def _read_name(self) -> str:
        """The gateway's user, or "". Other checks report a damaged file. Blocks."""
        with suppress(CertificateError, *EXTENSION_ERRORS):
            if may_be_client(self._cert, self._ca):
                return common_name_of(read_certificates(self._cert)[0])
        return ""
