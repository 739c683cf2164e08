"""HTTP responses of peers, and a pool that fetches them at once."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.python.failure import Failure


class AtOnce:
    """A thread pool without threads."""

    def callInThreadWithCallback(
        self,
        done: Callable[[bool, Any], None],
        function: Callable[..., Any],
        *args: object,
    ) -> None:
        """Call the function at once."""
        try:
            result = function(*args)
        except OSError:
            done(False, Failure())
        else:
            done(True, result)


def response(
    body: bytes, *, status: str = "200 OK", length: int | None = None
) -> bytes:
    """An HTTP response."""
    size = len(body) if length is None else length
    return f"HTTP/1.1 {status}\r\nContent-Length: {size}\r\n\r\n".encode() + body
