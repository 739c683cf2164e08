"""Finds the configured files whose secrets are exposed, or saved in a risky form."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from json import detect_encoding
from pathlib import Path
from typing import TYPE_CHECKING

from e2d.advice import Advice, Command
from e2d.formats.text_files import MAX_SECRET_BYTES, SecretLine, first_line, text_of
from e2d.support.files import read_file

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.config.loading import Loaded


def secret_file_warnings(loaded: Loaded) -> tuple[str, ...]:
    """
    A warning for each configured file with a secret that all users can read. Blocks.

    The keys for TLS are left to the check of the certificates.
    """
    return tuple(
        Advice(
            f"all users of this machine can read the secret in {path} ({key}): make"
            " sure that e2d's user or group owns the file, then run ",
            Command("chmod o-rwx", os.path.abspath(path)),
        )
        for path, key in dict(_secret_files(loaded)).items()
        if path is not None and is_readable_by_all(path)
    )


def is_readable_by_all(path: str) -> bool:
    """Whether the modes of a file and of the directories above it let all users in."""
    try:
        file = Path(os.path.realpath(path))
        return (
            file.is_file()
            and bool(file.stat().st_mode & stat.S_IROTH)
            and all(parent.stat().st_mode & stat.S_IXOTH for parent in file.parents)
        )
    except (OSError, ValueError):
        return False


def _secret_files(loaded: Loaded) -> Iterator[tuple[str | None, str]]:
    """
    Yield the path of each file with a secret (None if it is not set), with the name of
    its setting.
    """
    configuration = loaded.configuration
    snapshot = configuration.snapshot
    auth = configuration.etcd.auth
    yield snapshot.passphrase_file, "snapshot.passphraseFile"
    yield snapshot.signing_key_file, "snapshot.signingKeyFile"
    yield configuration.gossip_ring.keys_file, "gossip.keysFile"
    yield configuration.discovery.token_file, "discovery.tokenFile"
    if auth is not None:
        yield auth.password_file, "etcd.auth.passwordFile"
        yield auth.root_password_file, "etcd.auth.rootPasswordFile"
    for hook in configuration.hooks:
        yield hook.url_file, "a hook's urlFile"
    for path in snapshot.key_files:
        text = text_of(_content(path))
        if "PRIVATE KEY-----" in text or "-----BEGIN" not in text:
            yield path, "snapshot.keyFiles"
    inline = {
        "snapshot.signingKey": snapshot.signing_key,
        "gossip.keys": configuration.gossip_ring.keys,
        "etcd.auth.password": auth and auth.password,
        "a hook's url": any(hook.url for hook in configuration.hooks),
    }
    if keys := [key for key, value in inline.items() if value]:
        yield loaded.source, ", ".join(keys)


def misread_file_warnings(configuration: Configuration) -> tuple[str, ...]:
    """
    A warning for each file with a passphrase or signing key that e2d 1.1 read wrongly,
    for example because of its encoding. Blocks.
    """
    snapshot = configuration.snapshot
    paths = dict.fromkeys([snapshot.passphrase_file, snapshot.signing_key_file])
    return tuple(
        Advice(f"{path} ", problem)
        for path in filter(None, paths)
        if (problem := _misreading(path, signs=path == snapshot.signing_key_file))
    )


def _misreading(path: str, *, signs: bool) -> str | None:
    content = _content(path)
    line = SecretLine.of(content)
    flags = ["--unsigned"] if signs else []
    replace = Advice(
        "keep a copy of the file as KEYFILE, write a new secret in UTF-8 into the"
        " original on all nodes, and run ",
        Command("e2d snapshot rekey --key KEYFILE", *flags),
    )
    if line.text and not first_line(content):
        return Advice("has an empty first line, which is no secret: ", replace)
    if not signs and detect_encoding(content) in {"utf-32-le", "utf-32-be"}:
        return Advice(
            "is in UTF-32 without a byte order mark, so it may not open the backups of"
            " e2d 1.6 or older: for their key, see docs/guide/upgrading/old-data.rst"
        )
    if line.is_weakened:
        fitted = "signatures of backups" if signs else "backups of e2d 1.1 or older"
        return Advice(
            f"is not a line of UTF-8, so other secrets may also fit the {fitted}: ",
            replace,
        )
    if line.misread:
        return Advice(
            "has a byte order mark or is in UTF-16, so backups of e2d"
            f" {'1.6' if signs else '1.1'} or older need this very file: once all nodes"
            " are upgraded, run ",
            Command("e2d snapshot rekey"),
            ", and only then save the file as UTF-8 without the mark",
        )
    return None


def _content(path: str) -> bytes:
    """
    The content of a secret file; empty if it cannot be read. The code that uses the
    secret reports that error.
    """
    try:
        return read_file(os.path.realpath(path), MAX_SECRET_BYTES) or b""
    except (OSError, ValueError):
        return b""
