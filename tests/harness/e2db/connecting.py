"""Users of etcd, and attempts to connect as them."""

from __future__ import annotations

import contextlib
from pathlib import Path

from e2d import e2db
from e2d.rpc import methods
from e2d.rpc.methods import Method
from tests.harness.e2db.database_users import ConcurrentTestCase

PASSWORD = "secret"


def failure_of(db: e2db.Database) -> str:
    """Why etcd can't be reached; empty if it can."""
    try:
        db.counter("a").get()
    except e2db.Unavailable as error:
        return str(error)
    return ""


def sockets_to(port: int) -> int:
    """How many TCP connections this process has to a port."""
    own = set()
    for each in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # closed meanwhile
            own.add(each.readlink().name)
    rows = [
        line.split()
        for table in Path("/proc/self/net").glob("tcp*")
        for line in table.read_text().splitlines()[1:]
    ]
    return sum(
        row[2].endswith(f":{port:04X}") and f"socket:[{row[9]}]" in own for row in rows
    )


def read_once(db: e2db.Database, timeout: float):
    """Make a single attempt at a read."""
    call = db._client.call_once(methods.RANGE, {"key": b"a"}, timeout)
    return db._client.runtime.run(call)


class UserTestCase(ConcurrentTestCase):
    """Has users whose rights end with the namespace."""

    def serve(self, line, flags=None) -> None:
        """Start a member that checks passwords quickly."""
        self.own_etcd(line, {"bcrypt-cost": "4", **(flags or {})})

    def enable_users(self) -> None:
        """Add a writer and a reader, and require a login."""

        def call(method: str, **fields) -> None:
            self.etcd.call(Method("Auth", method, f"Auth{method}"), **fields)

        keys = {"key": self.prefix, "range_end": self.prefix[:-1] + b"0"}
        rights = {"root": "READ", "writer": "READWRITE", "reader": "READ"}
        for name, right in rights.items():
            call("UserAdd", name=name, password=PASSWORD)
            call("RoleAdd", name=name)
            call("RoleGrantPermission", name=name, perm={"permType": right, **keys})
            call("UserGrantRole", user=name, role=name)
        self.etcd.call(Method("Auth", "AuthEnable"))

    def log_in(self, user, password=PASSWORD, **options) -> e2db.Database:
        """A connection of a user."""
        return self.connect_to(
            self.etcd.endpoint, user=user, password=password, **options
        )
