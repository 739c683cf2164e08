"""
Compares a password with the hash in etcd's database.

Etcd itself checks no password while authentication is off.
"""

from __future__ import annotations

import re
from functools import lru_cache

import bcrypt  # which cryptography loads in every daemon anyway

from e2d.interfaces import EtcdError

MAX_PASSWORD_BYTES = 72
"""
Go's bcrypt, which etcd uses, refuses more in a new password, and ignores the rest in a
login: https://go.googlesource.com/crypto/+/bc7d1d1eb54b3530da4f5ec31625c95d7df40231
Python's refuses more from version 5 on.
"""

_MAX_COST = 16
"""This takes about 4 s, and each step doubles that. Etcd's default is 10."""

_BCRYPT_HASH = re.compile(rb"\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}")


@lru_cache(maxsize=2)  # bcrypt is slow on purpose, and each turn asks again
def is_wrong_password(user: bytes, password: str) -> bool:
    """
    Whether etcd would refuse a password. Blocks.

    :param user: the user's entry in the database.
    :raises EtcdError: the check would take too long.
    """
    stored = _BCRYPT_HASH.search(user)
    if stored is None:
        return True  # added with --no-password
    if (cost := int(stored[1])) > _MAX_COST:
        raise EtcdError(
            f"the password of e2d's etcd user has the bcrypt cost {cost}, which takes"
            f" too long to check: lower etcd's bcrypt-cost to {_MAX_COST} or less, and"
            " set the password again"
        )
    try:
        return not bcrypt.checkpw(password.encode()[:MAX_PASSWORD_BYTES], stored[0])
    except ValueError:  # a client may store any text as the hash
        return True
