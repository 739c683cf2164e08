"""Random histories of a real etcd, and the rows that they leave in a snapshot."""

import base64
import contextlib
from pathlib import Path

from e2d.archive.bbolt.reader import open_database
from tests.harness.clients.load import GatewayError


def b64(data):
    """As etcd's gateway takes bytes."""
    return base64.b64encode(data).decode()


def rows(path, bucket):
    """The rows of a bucket in a snapshot."""
    content = Path(path).read_bytes()
    database = open_database(lambda at, size: content[at : at + size], whole=True)
    return list(database.pairs(bucket))


def write_history(gateway, random, count):
    """Puts, transactions, deletes of ranges, leases that end, and large values."""
    leases = [0]

    def key():
        return b64(b"k/%c\xff%d" % (random.choice(b"abc"), random.randrange(200)))

    def put():
        size = random.choice([0, 10, 300, 5000] * 30 + [1_200_000])
        value = b64(random.randbytes(size))
        return {"key": key(), "value": value, "lease": random.choice(leases)}

    def everything():
        return {"key": b64(b"k/b"), "range_end": b64(b"k/c")}

    def grant():
        ttl = random.choice([2, 900, 900, 3600])
        leases.append(gateway.call("/v3/lease/grant", TTL=ttl)["ID"])

    def transaction():
        puts = [{"request_put": put() | {"value": "eA=="}} for _ in range(5)]
        gateway.call(
            "/v3/kv/txn", success=[*puts, {"request_delete_range": {"key": key()}}]
        )

    actions = [
        *[lambda: gateway.call("/v3/kv/put", **put())] * 20,
        *[transaction] * 5,
        lambda: gateway.call("/v3/kv/deleterange", **everything()),
        lambda: gateway.call("/v3/lease/revoke", ID=leases.pop() if leases[1:] else 1),
        grant,
        grant,
    ]
    for _ in range(count):
        with contextlib.suppress(
            GatewayError
        ):  # a lease has ended, or a key is there twice
            random.choice(actions)()
    return gateway.put("last", "x")
