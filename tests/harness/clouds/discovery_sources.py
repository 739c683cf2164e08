"""Servers that providers ask: DigitalOcean's API and metadata service, and DNS."""

from __future__ import annotations

import json
import socketserver
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

from twisted.internet import reactor  # noqa: TID251 - real sockets
from twisted.names import dns

from e2d.config import HostFacts, load
from e2d.discovery.context import ProviderContext
from simulation.certificates import TestAuthority
from tests.etcd.on_disk import at_once
from tests.harness.ports import free_ports

TOKEN = "dop_v1_secret"
now = partial(datetime.now, UTC)  # noqa: TID251 - certificates are checked by the real date


def context_of(
    discovery: dict, environment: dict | None = None, **more
) -> ProviderContext:
    """A context on the real reactor."""
    text = json.dumps({"discovery": discovery})
    settings = load(
        text, source="test", host=HostFacts(host_ip="127.0.0.1")
    ).configuration.discovery
    return ProviderContext(
        reactor=reactor,
        run_in_pool=at_once,
        utc_now=now,
        settings=settings,
        port=7980,
        environment=environment or {},
        **more,
    )


def serve(case, server: socketserver.BaseServer) -> int:
    """Run a server until the end of a test; its port."""
    Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    case.addCleanup(server.server_close)
    case.addCleanup(server.shutdown)
    return server.server_address[1]


class DigitalOcean:
    """
    The API on HTTPS and the metadata service, as their public descriptions have them.

    :ivar droplets: by id; the metadata service knows one by its private address.
    :ivar raw: sent instead of the next answers of the API; then it waits for the
        client.
    """

    def __init__(self, case, host: str = "127.0.0.1", certified: str = "") -> None:
        self.droplets, self.requests, self.raw = {}, [], None
        self.scopes = {"droplet:read", "tag:read"}
        directory = Path(case.mktemp()).absolute()
        directory.mkdir()
        authority = TestAuthority.make(directory, now())
        leaf = authority.issue("api", names=[certified or host])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        self.api, metadata = (
            _Server((host, 0), partial(_Handler, each))
            for each in (self._api, self._metadata)
        )
        self.api.socket = tls.wrap_socket(
            self.api.socket, server_side=True, do_handshake_on_connect=False
        )
        self.variables = {
            "DIGITALOCEAN_API_URL": f"https://{host}:{serve(case, self.api)}",
            "DIGITALOCEAN_METADATA_URL": f"http://{host}:{serve(case, metadata)}",
            "DIGITALOCEAN_ACCESS_TOKEN": TOKEN,
            "SSL_CERT_FILE": str(authority.ca),
        }

    def create(self, number: int, host: str, **more) -> None:
        """Add a droplet with the tag ``etcd``."""
        v4 = [
            {"ip_address": "192.0.2.1", "type": "public"},
            {"ip_address": host, "type": "private"},
        ]
        v6 = [{"ip_address": f"2001:DB8:0:0:0:0:0:{number}", "type": "public"}]
        self.droplets[number] = {
            "id": number,
            "status": "active",
            "tags": ["etcd"],
            "vpc_uuid": "vpc",
            "networks": {"v4": v4, "v6": v6},
            **more,
        }

    def _metadata(self, request):
        assert (request.path, request.headers["Authorization"]) == (
            "/metadata/v1/id",
            None,
        )
        own = {"ip_address": request.client_address[0], "type": "private"}
        found = [
            key
            for key, each in self.droplets.copy().items()
            if own in each["networks"]["v4"]
        ]
        return (200, found[0]) if found else (404, "not found")

    def _api(self, request):
        self.requests.append(request.path)
        if self.raw is not None:
            return self.raw
        if request.headers["Authorization"] != f"Bearer {TOKEN}":
            return 401, {"id": "unauthorized", "message": "Unable to authenticate you."}
        url = urlsplit(request.path)
        needed = {"droplet:read", *(["tag:read"] if "tag_name" in url.query else [])}
        if not needed <= self.scopes:
            return 403, {"id": "forbidden"}
        if url.path == "/v2/droplets":
            return 200, self._page(**dict(parse_qsl(url.query)))
        droplet = self.droplets.get(int(url.path.removeprefix("/v2/droplets/")))
        return (200, {"droplet": droplet}) if droplet else (404, {"id": "not_found"})

    def _page(self, tag_name, page="1", per_page="20"):
        size = min(int(per_page), 200)
        end = int(page) * size
        found = [
            each for each in self.droplets.copy().values() if tag_name in each["tags"]
        ]
        following = (
            f"{self.variables['DIGITALOCEAN_API_URL']}/v2/droplets?page={int(page) + 1}"
        )
        links = {"pages": {"next": following}} if end < len(found) else {}
        return {
            "droplets": found[end - size : end],
            "links": links,
            "meta": {"total": len(found)},
        }


def response(status: int, body: bytes = b"", *headers: str) -> bytes:
    """A complete answer of HTTP."""
    lines = [f"HTTP/1.1 {status} X", f"Content-Length: {len(body)}", *headers, "", ""]
    return "\r\n".join(lines).encode() + body


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True  # a free port may have connections in TIME_WAIT
    daemon_threads = True


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def __init__(self, answer, *others) -> None:
        self._answer = answer
        with suppress(OSError):  # clients abort their connections
            super().__init__(*others)

    def do_GET(self) -> None:
        answer = self._answer(self)
        if isinstance(answer, tuple):
            answer = response(answer[0], json.dumps(answer[1]).encode())
        self.wfile.write(answer)


class NameServer:
    """
    Answers for any name, by UDP and TCP.

    :ivar mangle: changes each answer on the wire.
    :ivar codes: the errors for some kinds of question, as from Docker's resolver.
    :ivar is_consul: whether a datagram is cut without a flag: to three records without
        EDNS, and to its size with it.
    :ivar knows_edns: if not, a question with it is a format error (RFC 6891, 7).
    :ivar has_tcp: if not, connections are closed.
    """

    def __init__(self, case, host: str = "127.0.0.1") -> None:
        self.records, self.code, self.mangle = [], dns.OK, lambda data: [data]
        self.additional, self.codes = [], {}
        self.is_consul, self.knows_edns, self.has_tcp = False, True, True
        (port,) = free_ports(1)
        self.address = f"{host}:{port}"
        serve(case, socketserver.UDPServer((host, port), self._by_udp))
        serve(case, _Server((host, port), self._by_tcp))

    def _answer(self, data: bytes, limit: int) -> bytes:
        message = dns.Message()
        message.fromStr(data)
        (query,) = message.queries
        sizes = [each.cls for each in message.additional if each.type == dns.OPT]
        message.answer, message.additional = 1, []
        if sizes and not self.knows_edns:
            message.rCode, message.queries = dns.EFORMAT, []
            return message.toStr()
        message.rCode = self.codes.get(query.type, self.code)
        message.answers = [
            dns.RRHeader(query.name.name, each.TYPE, payload=each)
            for each in self.records
            if each.TYPE in {query.type, dns.CNAME}
        ]
        message.additional, message.maxSize = self.additional, 0
        size = limit and max([limit, *sizes])
        if self.is_consul and size:
            del message.answers[3 if size == limit else size :]
            while len(message.toStr()) > size:
                message.answers.pop()
        message.maxSize = size
        return message.toStr()

    def _by_udp(self, request, client, _server) -> None:
        for each in self.mangle(self._answer(request[0], 512)):
            request[1].sendto(each, client)

    def _by_tcp(self, connection, _client, _server) -> None:
        answer = self._answer(connection.recv(1024)[2:], 0)
        if self.has_tcp:
            connection.sendall(len(answer).to_bytes(2) + answer)
