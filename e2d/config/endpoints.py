"""
Addresses as files give them: ``host:port``, or a mapping with what to advertise.

Note [Go's addresses]
    The original reads an endpoint with Go's rules, and old files rely on them: an
    IPv6 literal needs brackets, a text without a colon has no port and is an error,
    a port that is no number counts as 0, and 0 or an empty host take the default.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import ip_address, ip_network

from attrs import frozen

from e2d.config.document import Entry, MapNode, Node, Scalar
from e2d.config.kinds import Kind, Written, shown
from e2d.config.problems import InvalidValue, Place, ProblemLog, quoted, suggestion_for
from e2d.model import Address

CLIENT_PORT = 2379
"""The default port on which etcd serves clients."""

PEER_PORT = 2380
"""The default port on which etcd serves other members."""

GOSSIP_PORT = 7980
"""The default port on which e2d gossips."""

ANY_HOST = "0.0.0.0"  # noqa: S104 - replaced by the host's address
"""
The default host in the addresses for etcd's clients, peers and metrics, and for gossip.
"""

LISTED = "listed"
"""The value that stands for this node's name in ``discovery.initialPeers``."""

HOST = "{host}"

_OWN_NAME_HOST = "127.0.1.1"
"""What a host's own name means on that host: see the Debian Reference, 5.1.1."""

_DOCKER_BRIDGE = ip_network("172.17.0.0/16")
"""The default network of Docker's bridge, ``docker0``."""

_NAME = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9_])?\.?", re.ASCII)
_WITH_PORT = re.compile(r"([0-9.]+|\[.+\]):[0-9]+", re.ASCII)
_MAXIMUM_PORT = 65535
_NO_ZONE = "use an address that is not link-local: etcd does not support zones"


@frozen(kw_only=True)
class Endpoint:
    """
    The address on which a server listens, and the address that it advertises.

    :param listen: an IP literal or ``localhost``; ``0.0.0.0`` or ``::`` only with
        ``listen: all``, or when another host to advertise was given.
    :param advertise: never an unspecified address.
    :param has_own_name: whether that is the name from the top-level ``advertise``.
    """

    listen: Address
    advertise: Address
    has_own_name: bool = False

    @property
    def listen_addresses(self) -> tuple[Address, ...]:
        """
        The addresses to bind: `listen`, and if necessary the same port on
        ``127.0.0.1``.

        Tools on the host itself find etcd on loopback, as they did with the original;
        what already listens there, or everywhere, is not bound twice. A local client
        that follows the member list may arrive at `_OWN_NAME_HOST`.
        """
        host = self.listen.host
        if host in {"localhost", "::1", "0.0.0.0", "::"} or host.startswith("127."):  # noqa: S104 - compared, not bound
            return (self.listen,)
        local = ("127.0.0.1", _OWN_NAME_HOST) if self.has_own_name else ("127.0.0.1",)
        return (self.listen, *(Address(ip, self.listen.port) for ip in local))


@frozen(kw_only=True)
class WrittenEndpoint:
    """
    A listening address as the configuration file gives it, before a wildcard such as
    ``0.0.0.0`` is replaced by the host's address.

    :param host: an IP literal or ``localhost``.
    :param advertise: host and port for others; port 0 for the port listened on.
    :param place: where it is written in the configuration; None for a default.
    :param given: whether the file sets a host, a port or an address to advertise.
        ``:0`` sets none of them.
    """

    host: str
    port: int
    advertise: Address | None = None
    place: Place | None = None
    given: bool = True

    def __bool__(self) -> bool:
        return self.given


def split_host_port(text: str) -> tuple[str, str]:
    """
    Split ``host:port`` as Go's ``net.SplitHostPort`` does.

    :return: host, without brackets, and port; either may be empty.
    :raises ValueError: with what is wrong, in words.
    """
    host, colon, port = text.rpartition(":")
    if not colon or host.endswith("]:") or port.endswith("]"):
        raise ValueError("has no port")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError("has too many colons: an IPv6 address needs brackets")
    if "[" in host or "]" in host or "[" in port or "]" in port:
        raise ValueError("has brackets in the wrong place")
    return host, port


def is_ip(host: str) -> bool:
    """Whether a host is an IP literal, without a zone."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return "%" not in host


def _zone_hint(host: str) -> str:
    return _NO_ZONE if "%" in host and is_ip(host.partition("%")[0]) else ""


def is_unspecified(host: str) -> bool:
    """Whether a host stands for every address of a machine."""
    return is_ip(host) and ip_address(host).is_unspecified


@lru_cache(maxsize=256)  # each view of the ring asks about each seed
def is_loopback(host: str) -> bool:
    """Whether a host is reached from its own machine only."""
    return host == "localhost" or (is_ip(host) and ip_address(host).is_loopback)


def are_on_loopback(urls: Iterable[str]) -> bool:
    """Whether all these URLs of etcd's, which have a port, are on loopback."""
    hosts = (url.partition("://")[2].rpartition(":")[0].strip("[]") for url in urls)
    return all(map(is_loopback, hosts))


def is_link_local(host: str) -> bool:
    """Whether a host is an IPv6 address that needs a zone."""
    return ":" in host and is_ip(host) and ip_address(host).is_link_local


def is_docker_bridge(host: str) -> bool:
    """
    Whether a host is in the network that Docker gives its bridge on every machine.

    Only that one: other networks of Docker may reach over several machines.
    """
    return is_ip(host) and ip_address(host) in _DOCKER_BRIDGE


def _with_port(text: str) -> Address | None:
    """
    Read an IPv6 address and a port that are written without brackets.

    ``fd00::2:2380`` may be an address alone, too. Four or five decimal digits at the
    end most likely are a port.
    """
    host, _, port = text.rpartition(":")
    digits = re.fullmatch("[0-9]{4,5}", port, re.ASCII)
    if ":" not in host or not is_ip(host) or digits is None:
        return None
    return Address(host, int(port)) if int(port) <= _MAXIMUM_PORT else None


def _ends_with_port(text: str, *ports: int) -> bool:
    """Whether a text is an IPv6 address without brackets, then one of these ports."""
    found = _with_port(text)
    return found is not None and found.port in ports


def _bare(host: str) -> str:
    """An IPv6 address without the brackets around it."""
    return re.sub(r"^\[(.*:.*)\]$", r"\1", host)


def _guess_address(text: str, port: int) -> Address | None:
    """
    Guess the address and port of a text that lacks a port or brackets.

    :param port: taken where there is none.
    """
    host = _bare(text)
    return _with_port(text) or (Address(host, port) if is_ip(host) else None)


def _decimal(host: str) -> str:
    """An IPv4 address without leading zeros, which resolvers take for octal numbers."""
    if re.fullmatch(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}", host, re.ASCII):
        return ".".join(str(int(part)) for part in host.split("."))
    return host


def _port_of(
    text: str, default: int, node: Scalar, key: str, findings: ProblemLog
) -> int:
    """
    Parse a port number in the configuration. Return 0, which stands for the default
    port, if the text is empty or not a number; warn in the latter case.

    :param default: the port to name in the warning.
    """
    if re.fullmatch(r"[-+]?[0-9]{1,18}", text, re.ASCII):
        return int(text)
    if text:
        findings.warn(
            node.place,
            key,
            f"`{key}`: the port {quoted(text)} is not a number, so {default} is used",
        )
    return 0


def read_peer(text: str, port: int) -> Address:
    """
    Parse a peer's address, as written in a list of peers.

    :param text: an address or a name, with or without a port, perhaps as a URL.
    :param port: taken where there is none, or 0.
    :raises ValueError: with what is wrong, in words.
    """
    bare = _without_scheme(text)
    if _ends_with_port(bare, port):
        raise ValueError("needs brackets around its IPv6 address")
    if is_ip(_bare(bare)) or _NAME.fullmatch(bare):
        return Address(_decimal(_bare(bare)), port)
    host, digits = split_host_port(bare)
    number = int(digits) if re.fullmatch("[0-9]{1,5}", digits, re.ASCII) else -1
    address = _peer(host, number, port)
    if address is None:
        raise ValueError("is not an address")
    return address


def _without_scheme(text: str) -> str:
    return re.sub("^https?://(.*?)/?$", r"\1", text)


def _peer(host: str, port: int, default_port: int) -> Address | None:
    """Make a peer's address, or None if it is invalid. An empty host is loopback."""
    known = host == "" or is_ip(host) or _NAME.fullmatch(host) is not None
    if not known or not 0 <= port <= _MAXIMUM_PORT:
        return None
    return Address(_decimal(host) or "127.0.0.1", port or default_port)


@frozen(kw_only=True)
class EndpointKind(Kind[WrittenEndpoint]):
    """
    The type of a configuration value with an address to listen on, and optionally one
    to advertise.

    :param host: taken where none is given.
    :param port: taken where none is given.
    :param advertises: whether ``advertise`` means anything here.
    :param names: whether what is advertised may be a DNS name.
    """

    host: str
    port: int
    advertises: bool = True
    names: bool = True

    def parse(
        self, node: Node, key: str, findings: ProblemLog
    ) -> WrittenEndpoint | None:
        """Parse an endpoint that is written as ``host:port`` or as a mapping."""
        if isinstance(node, MapNode):
            return self._from_mapping(node, key, findings)
        if isinstance(node, Scalar) and isinstance(node.value, str):
            return self._from_text(node, key, findings)
        raise self.refusal(node, key)

    def _from_text(
        self, node: Scalar, key: str, findings: ProblemLog
    ) -> WrittenEndpoint:
        try:
            host, port_text = split_host_port(node.text)
        except ValueError as error:
            raise InvalidValue(
                f"`{key}`: {quoted(node.text)} {error}",
                f"write it as {self._example(node.text)}",
            ) from None
        port = _port_of(port_text, self.port, node, key, findings)
        return self._checked(node, key, host, port, None)

    def _example(self, text: str) -> str:
        meant = _guess_address(text, self.port)
        if meant is not None:
            return f"`{meant}`"
        return f"`10.0.0.1:{self.port}` or `[2001:db8::1]:{self.port}`"

    def _from_mapping(
        self, node: MapNode, key: str, findings: ProblemLog
    ) -> WrittenEndpoint | None:
        host = ""
        port = 0
        advertise = None
        hosts: list[tuple[str, Scalar]] = []
        for entry in node.entries:
            path = f"{key}.{entry.key}"
            match entry.key, entry.node:
                case _, Scalar(value=None):
                    continue
                case "host", Scalar(value=str(text)):
                    host = _bare(text)
                    hosts.append((path, entry.node))
                case "port", Scalar(whole_number=int(number)):
                    port = number
                case "advertise", Scalar(value=str(text)) if self.advertises:
                    text = _bare(text)
                    advertise = self._advertised(entry.node, path, text, findings)
                    hosts.append((path, entry.node))
                case _:
                    self._refuse_entry(entry, path, findings)
                    return None
        for path, written in hosts:
            listens = path == f"{key}.host"
            if _ends_with_port(written.text, port, self.port) or (
                listens and _WITH_PORT.fullmatch(written.text)
            ):
                bare = written.text.rpartition(":")[0]
                findings.error(
                    written.place,
                    path,
                    f"`{path}`: {quoted(written.text)} ends with a port",
                    f"write `{bare}`, and the port as `{key}.port`",
                )
                return None
        return self._checked(node, key, host, port, advertise)

    def _refuse_entry(self, entry: Entry, path: str, findings: ProblemLog) -> None:
        known = ["host", "port"]
        if self.advertises:
            known.append("advertise")
        if entry.key not in known:
            hint = suggestion_for(entry.key, known)
            findings.error(
                entry.place,
                path,
                f"unknown key {quoted(path)}",
                hint or "known are " + " and ".join(f"`{name}`" for name in known),
            )
            return
        kind = "a number" if entry.key == "port" else "text"
        findings.error(
            entry.node.place, path, f"`{path}` must be {kind}, not {shown(entry.node)}"
        )

    def _advertised(
        self, node: Node, path: str, text: str, findings: ProblemLog
    ) -> Address | None:
        host = text
        port = 0
        if ":" in text and not is_ip(text):
            try:
                host, port_text = split_host_port(text)
                port = int(port_text) if port_text.isascii() else 0
            except ValueError:
                host = ""
        if host == LISTED or HOST in host:
            findings.error(
                node.place,
                path,
                f"`{path}`: {quoted(text)} works only in the top-level key `advertise`",
                "move it there",
            )
            return None
        host = _decimal(host)
        fits = is_ip(host) or (self.names and _NAME.fullmatch(host) is not None)
        if not fits or is_unspecified(host) or not 0 <= port <= _MAXIMUM_PORT:
            kind = "a name or an address" if self.names else "an IP address"
            findings.error(
                node.place,
                path,
                f"`{path}` must be {kind} at which others reach this node, "
                f"not {quoted(text)}",
            )
            return None
        return Address(host, port)

    def _checked(
        self, node: Node, key: str, host: str, port: int, advertise: Address | None
    ) -> WrittenEndpoint:
        host = _decimal(host)
        if host not in {"", "localhost"} and not is_ip(host):
            hint = "give the name as `advertise`" if self.advertises else ""
            raise InvalidValue(
                f"`{key}` must listen on an IP address or `localhost`, "
                f"not {quoted(host)}",
                _zone_hint(host) or hint,
            )
        if not 0 <= port <= _MAXIMUM_PORT:
            raise InvalidValue(f"`{key}`: the port {port} is not between 1 and 65535")
        return WrittenEndpoint(
            host=host or self.host,
            port=port or self.port,
            advertise=advertise,
            place=node.place,
            given=bool(host or port or advertise),
        )

    def write(self, value: object) -> Written:
        """
        Write an endpoint as ``host:port``, or as a mapping if it advertises another
        address.
        """
        if isinstance(value, Endpoint):
            if value.advertise == value.listen:
                return str(value.listen)
            host = value.advertise.host
            same = value.advertise.port == value.listen.port
            return {
                "host": value.listen.host,
                "port": value.listen.port,
                "advertise": host if same else str(value.advertise),
            }
        if isinstance(value, WrittenEndpoint):
            value = Address(value.host, value.port)
        return str(value)

    def schema(self) -> dict[str, object]:
        """The JSON Schema of an endpoint: a string with a colon, or an object."""
        properties: dict[str, object] = {
            "host": {"type": ["string", "null"]},
            "port": {
                "type": ["integer", "string", "null"],
                "minimum": 0,
                "maximum": 65535,
                "pattern": "^[0-9]+$",
            },
        }
        if self.advertises:
            properties["advertise"] = {"type": ["string", "null"]}
        return {
            "anyOf": [
                {"type": "string", "pattern": ":[^\\]]*$"},
                {
                    "type": "object",
                    "properties": properties,
                    "additionalProperties": False,
                },
            ]
        }

    @property
    def words(self) -> str:
        """A description of the two ways to write an endpoint, for messages."""
        keys = "host, port, advertise" if self.advertises else "host, port"
        return f"`host:port` or a mapping of {{{keys}}}"


@frozen(kw_only=True)
class PeerAddress(Kind[Address]):
    """
    The type of a configuration value that holds another node's address, perhaps written
    as a URL.

    :param port: the default for an address that has no port, or port 0.
    """

    port: int

    def parse(self, node: Node, key: str, findings: ProblemLog) -> Address | None:
        """
        Parse a peer's address. An IPv6 address that seems to end with a port needs
        brackets.
        """
        if not isinstance(node, Scalar) or not isinstance(node.value, str):
            raise self.refusal(node, key)
        text = node.text
        bare = _without_scheme(text)
        try:
            host, port_text = split_host_port(bare)
        except ValueError as error:
            meant = _guess_address(bare, self.port)
            if meant is None and _NAME.fullmatch(bare):
                meant = Address(bare, self.port)
            if meant is None:
                raise self.refusal(node, key, _zone_hint(bare)) from None
            if _with_port(bare) is None:
                return _peer(meant.host, meant.port, self.port)
            message = f"`{key}`: {quoted(text)} {error}"
            raise InvalidValue(message, f"write it as `{meant}`") from None
        port = _port_of(port_text, self.port, node, key, findings)
        address = _peer(host, port, self.port)
        if address is None:
            raise self.refusal(node, key, _zone_hint(host))
        return address

    def schema(self) -> dict[str, object]:
        """The JSON Schema of a peer's address: a string without spaces."""
        return {"type": "string", "pattern": "^\\S+$"}

    @property
    def words(self) -> str:
        """A description of a peer's address for messages, with an example."""
        return f"an address such as `10.0.0.2:{self.port}`"
