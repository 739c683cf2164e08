"""
Gives e2d's users in restored data the passwords that the configuration has for them.

See "A backup and its key are enough" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections.abc import Sequence

import bcrypt

from e2d.archive.database import AuthState
from e2d.archive.rows import encode_fields
from e2d.config.sections.etcd import ROOT
from e2d.etcd.client.access import usable_passwords
from e2d.etcd.client.session import Login
from e2d.etcd.data.passwords import MAX_PASSWORD_BYTES, is_wrong_password
from e2d.etcd.data.wal import bytes_value, protobuf_fields
from e2d.interfaces import EtcdError
from e2d.support.editing import edit_database

# The fields of ``User`` in etcd's ``api/authpb/auth.proto``. Empty options allow a
# password. Without the field, older releases panic when it is changed (etcd#15432).
_NAME = 1
_PASSWORD = 2
_ROLES = 3
_OPTIONS = 4

_BCRYPT_COST = 10
"""etcd's default for ``--bcrypt-cost``."""


def set_passwords(database: str, logins: Sequence[Login]) -> dict[str, str]:
    """
    Make each login that of a user with the role root, in an unused database. Blocks.

    :return: a sentence for each user who was changed, or whose password is unreadable.
    :raises BboltError: the database is damaged.
    :raises WalError: likewise.
    """
    notes = {}
    with edit_database(database) as file:
        old = dict(file.old.pairs(b"authUsers"))
        users = dict(old)
        for login in logins:
            name = login.user.encode()
            try:
                users[name] = _with_login(old.get(name, b""), login)
            except EtcdError as error:
                notes[login.user] = (
                    f"The restore cannot set the password of {login.user}, so an old"
                    f" one may be valid again: {error}"
                )
            else:
                if users[name] != old.get(name):
                    notes[login.user] = (
                        f"In the restored data, the user {login.user} now has the"
                        f" password from {login.source}, and the role root"
                    )
        if users != old:
            file.replace(b"authUsers").add(sorted(users.items()))
            # As in etcd, this makes the tokens of the old passwords invalid.
            auth = dict(file.old.pairs(b"auth"))
            auth[b"authRevision"] = (AuthState.of_bucket(auth).revision + 1).to_bytes(8)
            file.replace(b"auth").add(sorted(auth.items()))
    return notes


def accepts(user: bytes, login: Login) -> bool:
    """
    Whether a user's entry in the database has the password of a login. Blocks.

    :raises EtcdError: the password is unreadable, or would take too long to check.
    """
    passwords = usable_passwords(login)
    return not all(is_wrong_password(user, password) for password in passwords)


def roles_of(user: bytes) -> set[bytes]:
    """The roles in a user's entry in the database. Raises ``WalError`` on damage."""
    return {bytes_value(role) for tag, role in protobuf_fields(user) if tag == _ROLES}


def _with_login(user: bytes, login: Login) -> bytes:
    """A user's entry with that password and the role root. It is empty if missing."""
    roles = roles_of(user)
    if ROOT.encode() in roles and accepts(user, login):
        return user
    password = usable_passwords(login)[0].encode()[:MAX_PASSWORD_BYTES]
    if not password.strip():
        raise EtcdError(f"the first line of {login.source} is empty")
    hashed = bcrypt.hashpw(password, bcrypt.gensalt(_BCRYPT_COST, prefix=b"2a"))
    ordered = sorted(roles | {ROOT.encode()})  # etcd searches them by bisection
    fields = [
        {_NAME: login.user.encode(), _PASSWORD: hashed},
        *({_ROLES: role} for role in ordered),
        {_OPTIONS: b""},
    ]
    return b"".join(map(encode_fields, fields))
