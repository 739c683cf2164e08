"""Host names that exist only in the test's own process."""

import socket

from twisted.internet import reactor  # noqa: TID251 - real sockets


def resolve(case, name, *hosts) -> None:
    """Let Python and Twisted resolve a name to these addresses, for one test."""
    real = socket.getaddrinfo

    def look_up(host, *rest, **options):
        found = hosts if host == name else [host]
        if not found:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [entry for each in found for entry in real(each, *rest, **options)]

    case.patch(socket, "getaddrinfo", look_up)
    case.patch(reactor.nameResolver, "_getaddrinfo", look_up)
