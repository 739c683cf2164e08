"""Makes the keys of ``e2d init``, and writes its two directories."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from secrets import token_hex
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from e2d.archive.sealing import KEY_BYTES
from e2d.cli.init import instructions
from e2d.cli.terminal import Failed, aborting_on_interrupt
from e2d.config.sections.certificates import Certificates
from e2d.pki.issuing import (
    LeafKind,
    certificate_pem,
    common_name,
    issue,
    make_authority,
)
from e2d.pki.keys import DEFAULT_KEY_TYPE, KEY_TYPES, key_pem, leaf_key_pem
from e2d.pki.renewal import LeafNeeds, request_for
from e2d.support.files import sync_directory, write_file
from e2d.support.temporary import temporary_directory

CA_CERT = "pki/ca.crt"
CA_KEY = "pki/ca.key"
ESCROW = "pki/escrow.pub"
BACKUP_KEY = "pki/backup.key"
CLIENT_CERT = "keep/client/client.crt"
PASSWORD = "pki/password"  # noqa: S105 - a path

_CA_LIFETIME = timedelta(days=3650)
_PASSWORD_BYTES = 16


def cluster_secrets(*, passwords: bool = False) -> dict[str, bytes]:
    """
    Generate a cluster's CA, an escrow key for its backups, and a client certificate or
    root's password. Return the files' contents by path.
    """
    now = datetime.now(tz=UTC)  # noqa: TID251 - a command, at the time of day
    new_key = KEY_TYPES[DEFAULT_KEY_TYPE]
    authority = make_authority(new_key(), _CA_LIFETIME, now)
    escrow = new_key()
    contents = {
        f"node/{CA_CERT}": certificate_pem(authority.certificate),
        f"node/{CA_KEY}": key_pem(authority.key),
        f"node/{ESCROW}": escrow.public_key().public_bytes(
            Encoding.PEM, PublicFormat.SubjectPublicKeyInfo
        ),
        "keep/escrow.key": key_pem(escrow),
        "keep/client/ca.crt": certificate_pem(authority.certificate),
    }
    if passwords:
        # Without a newline, which a Kubernetes Secret would pass on to applications.
        contents[f"node/{PASSWORD}"] = token_hex(_PASSWORD_BYTES).encode()
    else:
        needs = LeafNeeds(
            kind=LeafKind.CLIENT,
            subject=common_name("admin"),
            lifetime=timedelta(seconds=Certificates().lifetime),
            renew_before=timedelta(),
        )
        key = new_key()
        client = issue(request_for(needs, None, authority), key, authority, now)
        contents[CLIENT_CERT] = certificate_pem(client)
        contents["keep/client/client.key"] = leaf_key_pem(key)
    readme = instructions.cluster_readme(contents.get(CLIENT_CERT))
    return contents | {"keep/README": readme.encode()}


def random_key() -> bytes:
    """The content of a new key file, for backups or for gossip."""
    return f"{token_hex(KEY_BYTES)}\n".encode()


def agent_secrets(settings: dict[str, Any], readme: str) -> dict[str, bytes]:
    """
    Generate a backup agent's key, and return the files' contents by path.

    A password for etcd is moved from the settings into a file.
    """
    contents = {
        f"node/{BACKUP_KEY}": random_key(),
        "keep/README": readme.encode(),
    }
    if auth := settings.get("etcd", {}).get("auth"):
        contents[f"node/{PASSWORD}"] = os.fsencode(f"{auth.pop('password')}\n")
        auth["passwordFile"] = PASSWORD
    return contents


def refuse_existing(directory: Path) -> None:
    """
    Check that ``e2d init`` has not been run in this directory before.

    :raises Failed: an earlier run may have written here.
    """
    for name in ("node", "keep", "node-data"):
        if os.path.lexists(directory / name):
            raise Failed(
                f"{directory / name} already exists, and a cluster or its backups may"
                " depend on it; choose another --out-dir"
            )


def write(directory: Path, text: str, secrets: Mapping[str, bytes]) -> None:
    """
    Write the configuration and the keys into ``node/`` (for the machines) and ``keep/``
    (for safekeeping). ``node/`` only appears once ``keep/`` is complete.
    """
    contents = {"node/e2d.yaml": text.encode(), **secrets}
    contents |= {
        f"keep/{name}": content
        for name, content in contents.items()
        if name.startswith("node/")
    }
    try:
        directory.mkdir(0o755, parents=True, exist_ok=True)
        with (
            aborting_on_interrupt(),
            temporary_directory(str(directory)) as work,
        ):
            _fill(Path(work), contents)
            refuse_existing(directory)
            for name in ("keep", "node"):
                Path(work, name).rename(directory / name)
        sync_directory(str(directory))
    except OSError as error:
        raise Failed(
            f"cannot write to {directory}: {error.strerror}; choose another --out-dir"
        ) from None


def _fill(work: Path, contents: Mapping[str, bytes]) -> None:
    """
    Write files into a directory, and set their modes: only certificates and public keys
    may be read by all. The configuration may get passwords and hooks' URLs.
    """
    for name, content in contents.items():
        (work / name).parent.mkdir(parents=True, exist_ok=True)
        write_file(str(work / name), content)
    for path in work.rglob("*"):
        if path.is_dir():
            path.chmod(0o755 if path.name == "node" else 0o700)
            sync_directory(str(path))
        elif path.suffix in {".crt", ".pub"}:
            path.chmod(0o644)
