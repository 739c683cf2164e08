"""
Compares a password with the hash in etcd's database.

Etcd itself checks no password while authentication is off. It hashes with bcrypt, which
Python lacks and the system's libxcrypt has: https://manned.org/crypt.3
"""

from __future__ import annotations

import ctypes
import re
from functools import lru_cache

from twisted.logger import Logger

_log = Logger()

_BCRYPT_HASH = re.compile(rb"\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}")
_CRYPT_DATA_BYTES = 32768
"""The size of ``struct crypt_data`` in libxcrypt's ``crypt.h``."""


@lru_cache(maxsize=2)  # bcrypt is slow on purpose, and each turn asks again
def is_wrong_password(user: bytes, password: str) -> bool:
    """
    Whether etcd would refuse a password; False if this system cannot tell. Blocks.

    :param user: the user's entry in the database.
    """
    stored = _BCRYPT_HASH.search(user)
    if stored is None:
        return True  # added with --no-password
    computed = _crypt(password.encode(), stored[0])
    if computed is None:
        _log.warn(
            "Cannot check with libxcrypt that e2d has the password of its etcd user."
            " If it does not, etcd refuses e2d once authentication is on"
        )
        return False
    return computed != stored[0]


def _crypt(password: bytes, setting: bytes) -> bytes | None:
    if b"\0" in password:  # C would ignore the rest
        return None
    for library in ("libcrypt.so.1", "libcrypt.so.2"):
        try:
            crypt = ctypes.CDLL(library).crypt_rn
        except (OSError, AttributeError):
            continue
        crypt.restype = ctypes.c_char_p
        data = ctypes.create_string_buffer(_CRYPT_DATA_BYTES)
        computed: bytes | None = crypt(password, setting, data, len(data))
        return computed
    return None
