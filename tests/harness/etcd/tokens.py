"""A client of etcd's JSON gateway that keeps the token of its login."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection

from tests.harness.clients.load import Gateway
from tests.harness.watching import PATIENCE

__all__ = ["assert_refused", "log_in", "write_with"]


def log_in(port: int, user: str = "root") -> str:
    """The token of a user whose password is ``secret``."""
    with closing(Gateway(port)) as gateway:
        answer = gateway.call("/v3/auth/authenticate", name=user, password="secret")
    return str(answer["token"])


def write_with(port: int, token: str) -> str:
    """The answer to a write. Raises `TimeoutError` if etcd hangs."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        headers = {"Authorization": token}
        connection.request("POST", "/v3/kv/put", '{"key": "cHJvYmU="}', headers)
        return connection.getresponse().read().decode()


def assert_refused(port: int, *tokens: str) -> None:
    """Etcd refuses these tokens, and accepts that of a new login."""
    for token in tokens:
        answer = write_with(port, token)
        assert "invalid auth token" in answer, answer
    answer = write_with(port, log_in(port))
    assert "cluster_id" in answer, answer
