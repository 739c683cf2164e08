"""
An application on e2db: two candidates, of which one writes numbers, and a watch.

``python -m tests.harness.clients.e2db_application CERTIFICATES ENDPOINT...`` prints
what `tests.harness.clients.applications.Application` reads.
"""

import itertools
import os
import sys
import threading
import time
from dataclasses import dataclass
from typing import Annotated, NoReturn

from e2d import e2db

_NUMBERS = itertools.count(1)


@dataclass
class Last:
    """The one row."""

    name: Annotated[str, e2db.PrimaryKey()]
    number: int


def _say(kind: str, value: object) -> None:
    os.write(1, f"{time.time():.3f} {kind} {value!r}\n".encode())  # noqa: TID251 - real time


def _write(table) -> NoReturn:
    while True:
        number = next(_NUMBERS)
        try:
            table.save(Last("last", number))
            _say("wrote", number)
        except e2db.LockLost:
            raise
        except e2db.Error as error:
            _say("error", error)
        time.sleep(0.2)


def _lead(database, table, name: str) -> NoReturn:
    while True:
        try:
            with database.election("writer").campaign(name, ttl=30):
                _say("elected", name)
                _write(table)
        except e2db.Error as error:
            _say("lost", error)
        time.sleep(1)


def main(certificates: str, *endpoints: str) -> None:
    """Run until the process is killed. An error of the watch ends it too."""
    database = e2db.connect(
        endpoints,
        ca_cert=f"{certificates}/ca.crt",
        cert_cert=f"{certificates}/client.crt",
        cert_key=f"{certificates}/client.key",
        user=os.environ.get("ETCD_USER"),
        password=os.environ.get("ETCD_PASSWORD"),
    )
    table = database.table(Last)
    with table.watch() as changes:
        for name in "ab":
            arguments = (database, table, name)
            threading.Thread(target=_lead, args=arguments, daemon=True).start()
        for change in changes:
            if isinstance(change, e2db.Reset):
                _say("reset", change.revision)
            else:
                _say("saw", change.row.number)


if __name__ == "__main__":
    main(*sys.argv[1:])
