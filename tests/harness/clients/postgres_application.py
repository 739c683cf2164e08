"""
Tries to write to each PostgreSQL server in turn, for ever.

``postgres_application.py HOST...`` needs the Python of ``scripts/fetch patroni``. For
each round it prints the time, ``primaries``, and the hosts that took the write.
"""

import os
import sys
import time
from typing import NoReturn

import psycopg2

_WRITE = "create table if not exists beats (); insert into beats default values"


def _writes(connections: dict, host: str) -> bool:
    try:
        if host not in connections or connections[host].closed:
            connections[host] = psycopg2.connect(host=host, user="postgres")
            connections[host].autocommit = True
        connections[host].cursor().execute(_WRITE)
    except psycopg2.Error:
        return False
    return True


def main(*hosts: str) -> NoReturn:
    """Run until the process is killed."""
    connections: dict = {}
    while True:
        found = [host for host in hosts if _writes(connections, host)]
        if len(found) > 1:  # the first may have stopped before the second began
            found = [host for host in found if _writes(connections, host)]
        now = time.time()  # noqa: TID251 - real time
        os.write(1, f"{now:.3f} primaries {' '.join(found)}\n".encode())
        time.sleep(0.2)


if __name__ == "__main__":
    main(*sys.argv[1:])
