"""
A program that writes for ever, and retries a request once.

``python -m tests.harness.clients.retrying_client KIND ENDPOINTS`` runs in a directory
with the client's certificates in ``shop``. It prints a line for each request, which
begins with ``ok``, ``retried`` or ``failed``.
"""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable
from typing import NoReturn

from e2d import e2db
from e2d.rpc import methods
from e2d.rpc.channel import open_channel

TIMEOUT, RETRY_PAUSE = 5.0, 1.0
"""Seconds: etcdctl's default, and what the manual advises."""

CA, CERT, KEY = "shop/ca.crt", "shop/client.crt", "shop/client.key"


def _e2db(endpoints: str) -> Callable[[], object]:
    database = e2db.connect(endpoints, ca_cert=CA, cert_cert=CERT, cert_key=KEY)
    return database.counter("requests").add


def _grpc(endpoint: str) -> Callable[[], object]:
    """One long-lived channel, which repeats nothing by itself."""
    host, port = endpoint.split(":")
    channel = open_channel(host, int(port), ca=CA, cert=CERT, key=KEY)
    fields = {"key": b"grpc", "value": b"x"}
    return lambda: channel.call_blocking(methods.PUT, fields, TIMEOUT, ())


def _shell(line: str) -> Callable[[], object]:
    def run() -> None:
        done = subprocess.run(
            ["sh", "-c", line], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise OSError(done.stderr)

    return run


def _attempt(request: Callable[[], object]) -> str | None:
    try:
        request()
    except Exception as error:  # noqa: BLE001 - each kind has its own
        return f"{time.strftime('%T')} {error!r}"
    return None


def main(kind: str, endpoints: str) -> NoReturn:
    """Write until the process is killed."""
    request = {"e2db": _e2db, "grpc": _grpc, "shell": _shell}[kind](endpoints)
    while True:
        outcome = "ok"
        if first := _attempt(request):
            time.sleep(RETRY_PAUSE)
            second = _attempt(request)
            outcome = f"failed {first} {second}" if second else f"retried {first}"
        print(outcome, flush=True)  # noqa: T201
        time.sleep(1.0 if kind == "shell" else 0.05)


if __name__ == "__main__":
    main(*sys.argv[1:])
