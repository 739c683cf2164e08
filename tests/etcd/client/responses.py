"""HTTP responses of peers."""

from __future__ import annotations


def response(
    body: bytes, *, status: str = "200 OK", length: int | None = None
) -> bytes:
    """An HTTP response."""
    size = len(body) if length is None else length
    return f"HTTP/1.1 {status}\r\nContent-Length: {size}\r\n\r\n".encode() + body
