"""
The discovery provider ``dns``: a name's SRV records, or else its A and AAAA records.

A name without records is no answer, since it may be misspelt. The messages are those of
``twisted.names``. Its ``Resolver`` is not used: a query of that can't be cancelled, and
it does not try the next server after a SERVFAIL.

Note [Answers that are cut without a flag]
    Consul cuts a datagram to three records, or with EDNS to the size that the question
    offers, and by default does not set TC (``trimUDPResponse`` in its agent/dns.go). So
    questions have EDNS, and an answer of three records or more is asked again by TCP.
    If TCP fails, a datagram without TC counts.

Note [Addresses in place of SRV records]
    Docker's resolver knows addresses, and forwards other questions to servers that may
    fail for good (``ServeDNS`` in moby's libnetwork/resolver.go). There the addresses
    have to count as a whole answer, or no cluster of one could ever be created. But a
    failure does not say that there are no SRV records, which may name other nodes. So
    addresses count only if SRV has failed at every server, fails again right after the
    addresses came, and nothing suggests SRV records: neither an earlier answer, nor a
    truncated one, nor a name in the form of RFC 2782.
"""

from __future__ import annotations

import re
import secrets
import socket
import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, override

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import ClientFactory, DatagramProtocol
from twisted.names import dns
from twisted.protocols.basic import Int16StringReceiver
from zope.interface import implementer

from e2d.advice.failure import Failure
from e2d.config.endpoints import is_ip, read_peer
from e2d.discovery.context import ProviderContext
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused, IDiscovery
from e2d.model import Address, Instance
from e2d.support.deadlines import TimedOut, within

QUERY_SECONDS = 3.0
"""
The timeout of one DNS query.

Three queries to each of three servers fit into the time of a lookup.
"""

_EDNS_BYTES = 1232
"""
The largest UDP response that e2d's DNS queries offer to accept.

It is IPv6's smallest MTU without the headers, so that no datagram is fragmented.
"""

_CONSUL_RECORDS = 3
"""
The number of records to which Consul may silently truncate a DNS answer over UDP.

See Note [Answers that are cut without a flag].
"""

_KUBERNETES_SERVICE = re.compile(rb"[^_.][^.]*\.[^.]+\.svc\..+", re.IGNORECASE)
"""
Matches the DNS name of a whole Kubernetes service, whose SRV records are ignored.

Such a name has an SRV record for every port of the service, etcd's included:
https://github.com/kubernetes/kubernetes/issues/85759. The name of a single port begins
with an underscore.
"""

_MAX_SERVERS = 3  # MAXNS in resolv.conf(5)
_FAMILIES = {dns.A: socket.AF_INET, dns.AAAA: socket.AF_INET6}
_ERRORS = {
    dns.OK: "NOERROR",
    dns.ESERVER: "SERVFAIL",
    dns.ENAME: "NXDOMAIN",
    dns.EREFUSED: "REFUSED",
}


@define(eq=False, repr=False)
class _Query:
    """
    A DNS query that waits for its answer.

    :ivar answered: fires with the first answer to this very question.
    """

    question: dns.Query
    uses_edns: bool = False
    answered: Deferred[dns.Message] = field(factory=Deferred)
    _id: int = field(factory=lambda: secrets.randbits(16))

    def encode(self) -> bytes:
        """Encode the query as a DNS message."""
        message = dns.Message(id=self._id, recDes=1)
        message.queries = [self.question]
        if self.uses_edns:  # RFC 6891, 6.1.2
            message.additional = [dns.RRHeader(b"", dns.OPT, _EDNS_BYTES)]
        return bytes(message.toStr())

    def receive(self, data: bytes) -> None:
        """
        Complete the DNS query with a received message, if the message answers that
        query.
        """
        message = dns.Message()
        with suppress(EOFError, ValueError, struct.error):
            message.fromStr(data)
            # A server that can't read a question does not repeat it.
            is_ours = message.id == self._id and (
                message.queries == [self.question] or message.rCode == dns.EFORMAT
            )
            # Twisted drops records that are cut off; ANCOUNT says how many there were.
            is_whole = len(message.answers) == int.from_bytes(data[6:8])
            if (
                is_ours
                and message.answer
                and (is_whole or message.trunc)
                and not self.answered.called
            ):
                self.answered.callback(message)

    def fail(self, reason: str) -> None:
        """Fail the DNS query, unless it already has a result."""
        if not self.answered.called:
            self.answered.errback(ConnectionError(reason))


@define(eq=False, repr=False)
class _OverUDP(DatagramProtocol):
    _query: _Query
    noisy = False

    @override
    def datagramReceived(self, datagram: bytes, addr: object) -> None:
        """Pass a received datagram to the pending DNS query."""
        self._query.receive(datagram)


@define(eq=False, repr=False)
class _OverTCP(Int16StringReceiver):
    _query: _Query

    def connectionMade(self) -> None:
        """Send the DNS query."""
        self.sendString(self._query.encode())

    def stringReceived(self, string: bytes) -> None:
        """Pass a received message to the pending DNS query."""
        self._query.receive(string)


@define(eq=False, repr=False)
class _TCPFactory(ClientFactory):
    _query: _Query
    noisy = False

    @override
    def buildProtocol(self, addr: object) -> _OverTCP:
        """Build the protocol that sends the DNS query over TCP."""
        return _OverTCP(self._query)

    @override
    def clientConnectionFailed(self, connector: object, reason: object) -> None:
        """Fail the pending DNS query, since no answer can arrive any more."""
        self._query.fail("no answer over TCP")

    clientConnectionLost = clientConnectionFailed


@implementer(IDiscovery)
class DNSRecords:
    """Discovers nodes from the DNS records of ``discovery.name``."""

    def __init__(self, context: ProviderContext) -> None:
        self._context = context
        self._name = (context.settings.name or "").removesuffix(".")
        self._had_services = False
        self.label = f"the DNS name {self._name}"

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:  # noqa: ARG002 - no ids
        """Look up the nodes in DNS, server by server; see `IDiscovery.discover`."""
        context = self._context
        servers = context.settings.nameservers or await context.run_in_pool(
            self._system_servers
        )
        failures: list[DiscoveryFailed] = []
        for server in servers:
            try:
                if (services := await self._services(server)) is not None:
                    return services
                return await self._addresses(server)
            except DiscoveryFailed as failure:
                failures.append(failure)
        # See Note [Addresses in place of SRV records].
        for server in servers:
            if self._had_services or self._name.startswith("_"):
                break
            with suppress(DiscoveryFailed):
                return await self._addresses_instead(server)
        raise failures[-1]

    def _system_servers(self) -> tuple[Address, ...]:
        lines: list[list[str]] = []
        with suppress(OSError), open("/etc/resolv.conf", encoding="latin-1") as file:
            lines = [line.split() for line in file.readlines(64 * 1024)]
        hosts = [
            words[1] for words in lines if len(words) > 1 and words[0] == "nameserver"
        ]
        return tuple(
            Address(host, dns.PORT) for host in hosts[:_MAX_SERVERS] or ["127.0.0.1"]
        )

    async def _services(self, server: Address) -> list[Instance] | None:
        """The targets of the SRV records; None if the server says there are none."""
        answer = await self._ask(server, dns.SRV)
        services: list[Any] = [
            record.payload
            for record in answer.answers
            if record.type == dns.SRV
            and not _KUBERNETES_SERVICE.fullmatch(record.name.name)
        ]
        self._had_services = bool(services)
        return list(_targets(services, self._hosts_in(answer))) if services else None

    async def _addresses_instead(self, server: Address) -> list[Instance]:
        """
        Fall back to A or AAAA records after the SRV query has failed.

        SRV is then asked again, since the server was reached; its records take
        priority.
        """
        addresses = await self._addresses(server)
        try:
            services = await self._services(server)
        except DiscoveryFailed:
            if self._had_services:
                raise
            return addresses
        return addresses if services is None else services

    async def _addresses(self, server: Address) -> list[Instance]:
        # A machine with both kinds of address gossips on one, and would be waited for.
        for kind in (dns.AAAA, dns.A) if self._context.uses_ipv6 else (dns.A, dns.AAAA):
            hosts = [
                socket.inet_ntop(_FAMILIES[kind], record.address)
                for record in _records(await self._ask(server, kind), kind)
            ]
            if hosts:
                return [Instance(Address(host, self._context.port)) for host in hosts]
        raise DiscoveryFailed(
            f"the name server {server} has no SRV, A or AAAA record for this name",
            remedy="add a record for at least this node, and check that"
            " discovery.name includes the whole domain",
        )

    def _hosts_in(self, answer: dns.Message) -> dict[bytes, str]:
        """
        The addresses of SRV targets in a DNS answer's additional section, by name.

        They are used only with configured name servers, whose names the system's
        resolver may not know.
        """
        if not self._context.settings.nameservers:
            return {}
        preferred_type = dns.AAAA if self._context.uses_ipv6 else dns.A
        records: list[Any] = [
            record for record in answer.additional if record.type in _FAMILIES
        ]
        # A name's last record wins. Sorting makes the order in the answer irrelevant.
        records.sort(
            key=lambda record: (record.type == preferred_type, record.payload.address)
        )
        return {
            record.name.name.lower(): socket.inet_ntop(
                _FAMILIES[record.type], record.payload.address
            )
            for record in records
        }

    async def _ask(self, server: Address, kind: int) -> dns.Message:
        if not is_ip(server.host.partition("%")[0]):
            raise DiscoveryFailed(
                f"the name server {server} is not an IP address",
                remedy="correct discovery.nameservers",
            )
        with self._context.call(
            f"{dns.QUERY_TYPES[kind]} {self._name} at {server}"
        ) as call:
            try:
                message = await self._whole_answer(server, dns.Query(self._name, kind))
            except TimedOut:
                raise DiscoveryFailed(
                    f"no answer in {QUERY_SECONDS:g} s from the name server {server}",
                    remedy="check that it is reachable",
                ) from None
            except (OSError, CannotListenError, UnicodeError) as error:
                failure = Failure.of(
                    error, "query", f"the name server {server}", "discovery.nameservers"
                )
                raise DiscoveryFailed(str(failure), remedy=failure.remedy) from None
            call.outcome = (
                "a partial answer"
                if message.trunc
                else _ERRORS.get(message.rCode, f"error {message.rCode}")
            )
        if message.trunc or message.rCode not in {dns.OK, dns.ENAME}:
            kind_of_failure = (
                DiscoveryRefused if message.rCode == dns.EREFUSED else DiscoveryFailed
            )
            raise kind_of_failure(
                f"the name server {server} returned {call.outcome}",
                remedy="check that server's zone and access rules, or correct"
                " discovery.nameservers",
            )
        return message

    async def _whole_answer(self, server: Address, question: dns.Query) -> dns.Message:
        """
        Query a name server over UDP, and again over TCP if records may be missing.

        See Note [Answers that are cut without a flag].
        """
        message = await self._ask_by_udp(server, _Query(question, uses_edns=True))
        if message.rCode in {dns.EFORMAT, dns.ENOTIMP}:  # RFC 6891, 7
            message = await self._ask_by_udp(server, _Query(question))
        if message.trunc:
            if question.type == dns.SRV:  # so there are some, even if TCP fails
                self._had_services = not _KUBERNETES_SERVICE.fullmatch(
                    question.name.name
                )
            return await self._ask_by_tcp(server, _Query(question))
        if len(message.answers) >= _CONSUL_RECORDS:
            with suppress(TimedOut, OSError):
                tcp_message = await self._ask_by_tcp(server, _Query(question))
                if len(tcp_message.answers) >= len(message.answers):
                    return tcp_message
        return message

    async def _ask_by_udp(self, server: Address, query: _Query) -> dns.Message:
        reactor = self._context.reactor
        port: Any = reactor.listenUDP(
            0, _OverUDP(query), "::" if ":" in server.host else "", 8192
        )
        try:
            port.connect(server.host, server.port)
            port.write(query.encode())
            return await within(reactor, QUERY_SECONDS, query.answered)
        finally:
            port.stopListening()

    async def _ask_by_tcp(self, server: Address, query: _Query) -> dns.Message:
        reactor = self._context.reactor
        factory: Any = _TCPFactory(query)
        connector = reactor.connectTCP(
            server.host, server.port, factory, QUERY_SECONDS, None
        )
        try:
            return await within(reactor, QUERY_SECONDS, query.answered)
        finally:
            connector.disconnect()


def _records(answer: dns.Message, kind: int) -> list[Any]:
    return [record.payload for record in answer.answers if record.type == kind]


def _targets(
    records: Sequence[dns.Record_SRV], hosts: Mapping[bytes, str]
) -> Iterator[Instance]:
    for record in records:
        host = record.target.name.decode("ascii", "replace")
        try:
            if host:  # RFC 2782: the target "." says that there is nobody
                peer = read_peer(f"{host}:{record.port}", record.port)
                known = hosts.get(record.target.name.lower(), peer.host)
                yield Instance(Address(known, peer.port))
        except ValueError:
            raise DiscoveryFailed(
                f"the SRV record for {host!a} is not a valid host and port",
                remedy="correct the record",
            ) from None
